package listen

import "net/netip"

// These request body limits, in bytes, apply unless max_body is set.
const (
	DefaultMaxBody        = 8 << 20
	DefaultMaxVisitorBody = 1 << 20
)

// Serving holds the permissions and limits for the clients of a transport.
type Serving struct {
	Stations    bool           // the clients are cluster peers, which have already checked the requests that they forward
	ObjectsOnly bool           // the clients are visitors, who can only call public objects
	Hosts       []string       // lowercase host names that visitors may use, in addition to IP addresses and localhost
	Proxies     []netip.Prefix // proxies that are trusted to report the client's address, in addition to this machine
	Rate        int            // requests per second per client address; 0 for no limit
	MaxBody     int64          // request body limit in bytes; files in a multipart form do not count

	MaxVisitorBody     int64 // overrides MaxBody for visitors, unless it is 0
	UploadsPerClient   int   // concurrent uploads per visitor address; 0 for no limit
	DownloadsPerClient int   // concurrent downloads per visitor address; 0 for no limit
	NoCompression      bool  // responses are never compressed
}
