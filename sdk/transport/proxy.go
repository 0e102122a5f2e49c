package transport

import (
	"net/http"
	"strings"
)

// ProxyMark returns a header whose presence shows that a proxy forwarded r, or an empty name if there is none. A
// forwarded request may come from any client. An HTTP/1.0 request is reported as if it had a Via header, because older
// versions of nginx use HTTP/1.0 by default and clients no longer do.
func ProxyMark(r *http.Request) (name, value string) {
	for header, values := range r.Header {
		added := header == "Forwarded" || header == "Via" || header == "X-Real-Ip" || strings.HasPrefix(header, "X-Forwarded")
		if added && (name == "" || header < name) {
			name, value = header, strings.Join(values, ", ")
		}
	}
	if name == "" && !r.ProtoAtLeast(1, 1) {
		return "Via", "1.0"
	}
	return name, value
}
