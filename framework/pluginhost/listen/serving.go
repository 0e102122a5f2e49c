package listen

import "net/netip"

// Serving is what the kernel lets the clients of a transport do.
type Serving struct {
	Stations    bool           // its clients are the other stations of the cluster, which have checked what they pass on
	ObjectsOnly bool           // its clients are visitors: they call public objects, and nothing else exists for them
	Hosts       []string       // in lower case: the host names under which visitors reach it, beside addresses and localhost
	Proxies     []netip.Prefix // whose word counts for where a request comes from, beside this machine
	Rate        int            // requests per second of one client address; 0 for no limit
	MaxBody     int64          // bytes of a request's body, and of a multipart form all but its files

	MaxVisitorBody     int64 // overrides MaxBody for visitors, unless it is 0
	UploadsPerClient   int   // concurrent uploads of one visitor address; 0 for no limit
	DownloadsPerClient int   // concurrent downloads of one visitor address; 0 for no limit
}
