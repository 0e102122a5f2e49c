//go:build slow || external || browser || soak

package httpapi_test

import (
	"fmt"
	"strings"
)

// ids returns requests with invalid or unknown object IDs in the path.
func ids() []badRequest {
	long := strings.Repeat("a", 128)
	all := byCode("id", map[string][]string{
		"bad_object_id": {
			"", "A", "Target", "TARGET", "target%20", "%20target", "target+", "target%0a", "target%0d%0aX:y", "target%00", "%00",
			".", "..", "..%2f..%2fetc%2fpasswd", "%2e%2e", "%2e%2e%2ftarget", "target%2f", "%2ftarget", "target%2f..%2ftarget",
			"target%5c..%5cx", "target\\x",
			"_target", "-target", ".target", ".hidden", "target;x", "target:", "target:x:y",
			"target*", "target'", "target%22", "target%3Cscript%3E",
			"target,x", "target%7c", "~target",
			"t%C3%A4rget", "%D1%82arget", "target%E2%80%AE", "%EF%BB%BFtarget", "%F0%9F%92%A3", "target%FF", "%C0%AE%C0%AE", "%C0%AF",
			"%E0%80%AF", "%ff%fe", "%252e%252e", "target%2500",
			long + "a", strings.Repeat("a", 4096), strings.Repeat("%61", 129), "@", "@station1", "@@", "%40station1", "A@station1",
			"con%3a", "target%25",
		},
		"bad_station_id": {
			"target@", "target@A", "target@station1@station1", "target@..", "target@.", "target@%2e%2e", "target@a.b", "target@%00",
			"target@station1%20", "target@[::1]",
			"target@http:%2f%2fevil.example", "target@127.0.0.1:80", "target@-x", "target@_x", "target@" + long + "a", "target%40",
			"target%40%40",
		},
	}, func(code, text string) badRequest { return bad("", getOf("/objects/"+text), 400, code) })
	return append(all, byCode("id", map[string][]string{
		"not_found": {
			"absent", long, "0", "target.lua", "target-", "target_", "target..", "target.", "a..b", "nul", "con", "lib_x",
			strings.Repeat("%61", 128),
		},
	}, func(code, text string) badRequest { return bad("", getOf("/objects/"+text), 404, code) })...)
}

// paths returns requests for paths that do not exist.
func paths() []badRequest {
	all := each("path", []string{
		"/", "//", "///", "/object", "/Objects", "/OBJECTS", "/objects/target/x", "//objects", "//objects/target",
		"/./objects", "/./objects/target", "/../objects/target", "/x/../objects",
		"/objects%2ftarget", "/objects%2Ftarget", "/%6fbjects", "/%6fbjects/target",
		"/objects%00", "/objects%20", "/objects;x", "/%2e%2e/objects", "/%2e%2e%2f%2e%2e%2fetc%2fpasswd", "/..%2fobjects", "/..;/objects",
		"/.;/objects/target", "/\\objects", "/%5cobjects", "/objects\\target", "/%c0%ae%c0%ae/objects",
		"/health/", "/health/ready/", "/healthz", "/Health", "/plugins/x", "/favicon.ico", "/.git/config", "/.env", "/admin", "/cluster",
		"/debug/pprof/", "/scripts/target.lua", "/data/state/target/state.tsv",
		"/" + strings.Repeat("a/", 1000), "/" + strings.Repeat("../", 1000) + "etc/passwd", "/%F0%9F%92%A3", "/%ff",
	}, func(text string) badRequest { return bad("", getOf(text), 404, "no_such_path") })
	all = append(all, each("path", []string{"/objects//target", "/objects/../objects/target", "/objects/./target"},
		func(text string) badRequest { return bad("", getOf(text), 400, "bad_object_id") })...)
	return append(all, bad("a script in a path", getOf("/<script>alert(1)</script>"), 404, "no_such_path"))
}

// targets returns requests whose request target is not a plain path.
func targets() []badRequest {
	all := each("request target", []string{
		"objects", "objects/target", ":", "/objects/%", "/objects/%2", "/objects/%zz", "/objects/target%", "/objects/%u0041",
		"http://[::1/objects", "http://localhost:x/objects", "?x", "", "http://%00/objects",
		"/objects/target\x01", "/objects/target\x7f", "/objects/tar get", "/objects/target /x",
	}, func(text string) badRequest { return plain("", getOf(text), 400) })
	all = append(all, each("request target", []string{
		"http://evil.example/objects/target", "https://evil.example/objects/target", "http://evil.example@/objects/target",
		"http://localhost.evil.example/objects/target", "ftp://evil.example/objects/target", "http:///objects/target",
		"http://@/objects/target", "objects:80", "http:", "file:///objects/target", "javascript:/objects/target",
	}, func(text string) badRequest { return bad("", getOf(text), 403, "unknown_host") })...)
	return append(all,
		fine("an absolute target", getOf("http://localhost/objects/still"), 200),
		fine("an absolute target with a foreign Host", getOf("http://localhost/objects/still", "Host: evil.example"), 200),
		bad("an asterisk", getOf("*"), 404, "no_such_path"),
		bad("half a host in a path", getOf("//[/objects"), 404, "no_such_path"),
		bad("an asterisk for OPTIONS", requestOf("OPTIONS", "*", ""), 404, "no_such_path"),
		bad("CONNECT with a host", requestOf("CONNECT", "localhost:80", ""), 404, "no_such_path"),
		bad("CONNECT with a foreign host", requestOf("CONNECT", "evil.example:80", ""), 403, "unknown_host"),
		bad("a fragment", getOf("/objects/target#x"), 400, "bad_object_id"),
		plain("a target above the header size limit", getOf("/objects/target?x="+strings.Repeat("a", 64<<10)), 431),
		fine("a target below the header size limit", getOf("/objects/still?x="+strings.Repeat("a", 63<<10)), 200),
	)
}

// methods returns requests with unsupported methods.
func methods() []badRequest {
	all := each("method", []string{
		"TRACE", "CONNECT", "PROPFIND", "get", "Post", "PURGE", "LOCK", "M-SEARCH", "G", "DELETE2", strings.Repeat("M", 1000), "!",
		"$%&'*+-.^_`|~",
	},
		func(text string) badRequest {
			return bad("", requestOf(text, "/objects/target", ""), 405, "method_not_allowed")
		})
	all = append(all, each("method", []string{"", " GET", "GE T", "GET\t", "G(T", "G\x00T", "GËT", "{}"},
		func(text string) badRequest { return plain("", requestOf(text, "/objects/target", ""), 400) })...)
	for _, path := range []string{
		"/api/objects", "/api/plugins", "/health", "/health/ready", "/api/objects/target/logs", "/api/objects/target/versions",
		"/api/objects/target/status", "/api/objects/target/versions/1", "/api/objects/target/diff?from=1&to=1",
	} {
		for _, method := range []string{"POST", "DELETE"} {
			all = append(all, bad(method+" "+path, requestOf(method, path, ""), 405, "method_not_allowed"))
		}
	}
	return append(all,
		bad("PUT of the metadata", requestOf("PUT", "/api/objects/target", ""), 405, "method_not_allowed"),
		bad("POST of the metadata", requestOf("POST", "/api/objects/target", ""), 405, "method_not_allowed"),
		bad("a method that the object lacks", requestOf("PATCH", "/objects/still", ""), 405, "method_not_allowed"),
		fine("a method override is ignored", requestOf("GET", "/objects/still", "", "X-HTTP-Method-Override: DELETE"), 200),
	)
}

// hosts returns requests with a Host that the station does not serve.
func hosts() []badRequest {
	all := each("Host", []string{
		"", "evil.example", "evil.example:80", "localhost.evil.example", "localhost.", "localhost.:80", "LOCALHOST.EVIL",
		"x..evil.localhost", "127.0.0.1.evil.example", "127.0.0.1.nip.io", "127-0-0-1.evil.example", "127.0.0.1.", "127.1", "127.0.1",
		"2130706433", "017700000001", "0x7f.0.0.1", "0x7f000001", "127.0.0.01",
		"0", "0.0.0.0", "[::]", "[::2]", "::1", "[::1", "::1]", "[localhost]", "[127.0.0.1]", "[::1%25lo]", "[::ffff:8.8.8.8]", "10.0.0.1",
		"169.254.169.254", "192.168.0.1:80", "8.8.8.8", "255.255.255.255",
		"localhost:", "localhost:x", "localhost:-1", "localhost:65536", "localhost:99999999999", "localhost:80:80", "localhost:+80",
		"localhost,evil.example", "station", "ip6-localhost", "localhost%2eevil.example", "metadata.google.internal", "xn--localhost-",
		strings.Repeat("a", 1000),
	}, func(text string) badRequest {
		return bad("", getOf("/objects/target", "Host: "+text), 403, "unknown_host")
	})
	for _, path := range []string{"/api/objects", "/health", "/api/plugins", "/absent", "/api/objects/target/source"} {
		all = append(all, bad("a foreign Host for "+path, getOf(path, "Host: evil.example"), 403, "unknown_host"))
	}
	all = append(all, each("Host", []string{
		"local host", "localhost/", "localhost@evil.example/", "localhost\x00", "<script>", "localhost\\", "löcalhost", "localhost\"",
		"user@localhost{}",
	},
		func(text string) badRequest { return plain("", getOf("/objects/target", "Host: "+text), 400) })...)
	return append(all,
		plain("two Hosts", getOf("/objects/target", "Host: localhost", "Host: evil.example"), 400),
		plain("two Hosts that are the same", getOf("/objects/target", "Host: localhost", "Host: localhost"), 400),
		plain("no Host", "GET /objects/target HTTP/1.1\r\n\r\n", 400),
		bad("no Host in HTTP/1.0, which is treated as a visitor", "GET /objects/target HTTP/1.0\r\n\r\n", 404, "not_found"),
		plain("a Host with user info", getOf("/objects/target", "Host: localhost@evil.example"), 400),
		bad("a forwarded Host is ignored",
			getOf("/objects/target", "Host: evil.example", "X-Forwarded-Host: localhost", "Forwarded: host=localhost"), 403,
			"unknown_host"),
	)
}

// origins returns cross-site requests.
func origins() []badRequest {
	all := each("Origin", []string{
		"null", "http://evil.example", "https://evil.example", "http://evil.example:80", "http://localhost:1", "http://localhost:8001",
		"http://localhost.", "http://localhost.evil.example", "http://127.0.0.1", "http://[::1]", "http://localhost@evil.example",
		"http://evil.example/localhost", "http://evil.example#localhost", "http://evil.example?localhost",
		"http://localhost, http://evil.example", "file://", "chrome-extension://abcdef", "about:blank", "evil.example", "localhost",
		"//localhost.evil", "http://", "%", "http://%6cocalhost.evil", "http://evil.example\\@localhost", "*", "data:text/html,x",
		"moz-extension://x", "android-app://x",
	}, func(text string) badRequest { return bad("", post("a=1", "Origin: "+text), 403, "cross_origin") })
	for _, method := range []string{"PUT", "PATCH", "DELETE"} {
		all = append(all,
			bad(method+" from another site", requestOf(method, "/objects/target", "", "Origin: http://evil.example"), 403, "cross_origin"))
	}
	all = append(all, each("Sec-Fetch-Site", []string{
		"cross-site", "same-site", "x", "Cross-Site", "same-origin, cross-site",
	}, func(text string) badRequest {
		return bad("", post("a=1", "Sec-Fetch-Site: "+text, "Origin: http://localhost"), 403, "cross_origin")
	})...)
	return append(all,
		bad("a source from another site",
			requestOf("PUT", "/api/objects/target/source", `{"code":"function GET() end"}`, "Origin: http://evil.example"), 403,
			"cross_origin"),
		bad("a deletion from another site", requestOf("DELETE", "/api/objects/target", "", "Origin: null"), 403, "cross_origin"),
		bad("an upload from another site",
			requestOf("POST", "/objects/target", file("x")+end, typeMultipart, "Sec-Fetch-Site: cross-site"), 403, "cross_origin"),
		bad("a rollback from another site",
			requestOf("POST", "/objects/target?action=rollback&version_id=1", "", "Origin: http://evil.example"), 403, "cross_origin"),
		bad("a POST disguised by a method override",
			requestOf("POST", "/objects/target", "", "Origin: http://evil.example", "X-HTTP-Method-Override: GET"), 403, "cross_origin"),
		bad("a CORS preflight",
			requestOf("OPTIONS", "/objects/still", "", "Origin: http://evil.example", "Access-Control-Request-Method: PUT"), 403,
			"cross_origin"),
	)
}

// headers returns requests with malformed or oversized headers.
func headers() []badRequest {
	all := each("header", []string{
		"no colon", ": x", " X: y", "X : y", "X\t: y", "X\x00: y", "X: a\x00b", "X: a\x01b", "X: a\x7fb", "Content-Type: a/b;\x01",
		"Content-Type: text/plain; boundary=\x7f", "X Y: z", "X(Y): z", "Ä: z", "X\": z", "X: a\rb", "X\r: b", "\x00", "{}: x",
	}, func(text string) badRequest { return plain("", getOf("/objects/target", text), 400) })
	return append(all,
		plain("one header above 64 KiB", getOf("/objects/target", "X: "+strings.Repeat("x", 64<<10)), 431),
		plain("headers above 64 KiB together",
			getOf("/objects/target", strings.TrimSuffix(strings.Repeat("X: "+strings.Repeat("x", 60)+"\r\n", 1100), "\r\n")), 431),
		plain("20,000 headers", getOf("/objects/target", strings.TrimSuffix(strings.Repeat("X:\r\n", 20_000), "\r\n")), 431),
		fine("headers just below 64 KiB", getOf("/objects/still", "X: "+strings.Repeat("x", 63<<10)), 200),
		fine("an invalid request ID is replaced", getOf("/objects/still", "X-Request-Id: <script>"), 200),
		fine("a duplicate request ID is replaced", getOf("/objects/still", "X-Request-Id: a", "X-Request-Id: b"), 200),
		fine("a header in Latin-1", getOf("/objects/still", "X: \xe9"), 200),
		fine("credentials in headers", getOf("/objects/still", "Authorization: Basic eDp5", "Cookie: a=b"), 200),
	)
}

// framing returns request smuggling attempts.
func framing() []badRequest {
	smuggled := getOf("/objects/target")
	all := each("Content-Length", []string{
		"-1", "+1", "1 ", "x", "1x", "0x1", "1.0", "1e1", "99999999999999999999", "1, 2", "1,1", "\t", "1;x", "١",
	}, func(text string) badRequest {
		if text == "1 " || text == "\t" {
			text = "1 1"
		}
		return plain("", post("x"+smuggled, "Content-Length: "+text), 400)
	})
	all = append(all, each("Transfer-Encoding", []string{
		"gzip", "gzip, chunked", "chunked, gzip", "chunked, chunked", "identity", "xchunked", "\x0bchunked", "chunked;q=1", "\"chunked\"",
		"chunked x", "",
	}, func(text string) badRequest {
		r := plain("", post("0\r\n\r\n"+smuggled, "Transfer-Encoding: "+text), 501)
		if text == "\x0bchunked" {
			r.Status = 400
		}
		return r
	})...)
	all = append(all, each("chunk", []string{
		"x\r\n", "-1\r\nx\r\n", "0x1\r\nx\r\n", "1\r\nxx\r\n0\r\n\r\n", "1\r\nx0\r\n\r\n", "ffffffffffffffffff\r\nx\r\n", "g\r\n",
		"1 1\r\nx\r\n", "\r\n", "1\r\nx\r\n\r\n0\r\n\r\n", "+1\r\nx\r\n0\r\n\r\n", "1_0\r\nx\r\n",
	}, func(text string) badRequest {
		return bad("", post(text+smuggled, "Transfer-Encoding: chunked", "Content-Type: text/plain"), 400, "bad_body")
	})...)
	return append(all,
		plain("two lengths", post("x"+smuggled, "Content-Length: 1", "Content-Length: 2"), 400),
		plain("two encodings", post("0\r\n\r\n"+smuggled, "Transfer-Encoding: chunked", "Transfer-Encoding: chunked"), 501),
		plain("two encodings, one of them identity",
			post("0\r\n\r\n"+smuggled, "Transfer-Encoding: chunked", "Transfer-Encoding: identity"), 501),
		plain("a bare CR in the request line", "GET /objects/target HTTP/1.1\rHost: localhost\r\n\r\n", 400),
		plain("a request after a bare CR in a header", getOf("/objects/still", "X: y\r\rGET /objects/target HTTP/1.1"), 400),
		plain("a folded header with a request", getOf("/objects/still", "X: y", " GET /objects/target HTTP/1.1\x00"), 400),
		cutShort(bad("a body that is shorter than its length", post("x", "Content-Type: text/plain", "Content-Length: 10"), 400,
			"bad_body")),
		cutShort(bad("chunks that end early", post(chunk("x"), "Content-Type: text/plain", "Transfer-Encoding: chunked"), 400, "bad_body")),
		cutShort(bad("a form shorter than its Content-Length", post(file("x")+end, typeMultipart, "Content-Length: 1000"), 400,
			"bad_body")),
		cutShort(bad("a file shorter than its Content-Length",
			post(strings.TrimSuffix(file("x"), "\r\n"), typeMultipart, "Content-Length: 1000"), 400, "bad_body")),
	)
}

func cutShort(r badRequest) badRequest {
	r.Cut = true
	return r
}

// badConnections returns connections that carry something other than a single HTTP/1.1 request.
func badConnections() []badRequest {
	all := each("version", []string{
		"HTTP/1.2x", "HTTP/1", "HTTP/1.", "HTTP/.1", "HTTP/11", "HTTP/1.1 x", "http/1.1", "HTTP/-1.1", "HTTPS/1.1", "HTTP/1.10", "ICY", "",
	}, func(text string) badRequest {
		return plain("", "GET /objects/target "+text+"\r\nHost: localhost\r\n\r\n", 400)
	})
	all = append(all, each("version", []string{"HTTP/2.0", "HTTP/0.9", "HTTP/3.0", "HTTP/9.9"}, func(text string) badRequest {
		return plain("", "GET /objects/target "+text+"\r\nHost: localhost\r\n\r\n", 505)
	})...)
	all = append(all, each("not HTTP", []string{
		"\x00\x00\x00\x00\r\n\r\n", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n", "SSH-2.0-OpenSSH\r\n\r\n",
		"*1\r\n$4\r\nPING\r\n", "EHLO localhost\r\n\r\n", "GET\r\n\r\n", "GET /objects/target\r\n\r\n", "\r\n\r\n\r\n\r\n",
		"{\"method\":\"GET\"}\n\n", "\xff\xfe\xfd\r\n\r\n",
	}, func(text string) badRequest { return plain("", text, 400) })...)
	return append(all,
		bad("the preface of HTTP/2", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 403, "unknown_host"),
		plain("an unsupported Expect header", post("x", "Expect: 200-ok"), 417),
		fine("100-continue", requestOf("POST", "/objects/still", "x=1", "Expect: 100-continue"), 200),
		bad("100-continue for a body that is too large", post("", "Expect: 100-continue", "Content-Length: 9000000"), 413, "too_large"),
		bad("100-continue from another site", post("", "Expect: 100-continue", "Content-Length: 3", "Origin: null"), 403, "cross_origin"),
		plain("an upgrade to a web socket with an invalid key",
			getOf("/objects/still", "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Key: eA==", "Sec-WebSocket-Version: 13"),
			400),
		fine("an upgrade to HTTP/2",
			getOf("/objects/still", "Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: "), 200),
		badRequest{Name: "a client that half-closes after its request", Text: getOf("/objects/still"), Cut: true, Status: 200},
		badRequest{Name: "two requests at once", Text: getOf("/objects/still") + getOf("/objects/absent"), Status: 200, Then: []int{404}},
		badRequest{Name: "three requests, of which the second is malformed",
			Text: getOf("/objects/still") + "x\r\n\r\n" + getOf("/objects/target"), Status: 200, Then: []int{400}},
		badRequest{Name: "a request after one that is rejected midway",
			Text: post("", "Content-Length: 9000000") + getOf("/objects/target"), Status: 413, Code: "too_large"},
		bad("a request after a body that lacks a byte",
			"POST /objects/target HTTP/1.1\r\nHost: localhost\r\nOrigin: null\r\nContent-Length: 1\r\nConnection: close\r\n\r\n"+
				"x"+getOf("/objects/target"), 403, "cross_origin"),
	)
}

const (
	typeJSON = "Content-Type: application/json"
	typeForm = "Content-Type: application/x-www-form-urlencoded"
)

// quote encodes a string as JSON. The only control character that it escapes is ESC.
func quote(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\x1b", `\u001b`).Replace(s) + `"`
}

// bodies returns requests with oversized or malformed bodies.
func bodies() []badRequest {
	large := strings.Repeat("x", 8<<20+1)
	all := each("form", malformed, func(text string) badRequest {
		return fine("", requestOf("POST", "/objects/still", text, typeForm), 200)
	})
	return append(all,
		bad("one byte over 8 MiB", post(large, "Content-Type: text/plain"), 413, "too_large"),
		bad("one byte over 8 MiB in chunks",
			post(chunk(large)+"0\r\n\r\n", "Content-Type: text/plain", "Transfer-Encoding: chunked"), 413, "too_large"),
		bad("one byte over 8 MiB for a source", requestOf("PUT", "/api/objects/target/source", large, typeJSON), 413, "too_large"),
		bad("a length of 2^63-1", post("", "Content-Length: 9223372036854775807"), 413, "too_large"),
		bad("10,001 fields", post(strings.Repeat("a&", 10_001), typeForm), 413, "too_large"),
		fine("8 MiB", requestOf("POST", "/objects/still", large[1:], "Content-Type: text/plain"), 200),
		fine("a body for GET", requestOf("GET", "/objects/still", "x=1"), 200),
		fine("NUL in a form", requestOf("POST", "/objects/still", "a=%00"), 200),
	)
}

func chunk(s string) string { return fmt.Sprintf("%x\r\n%s\r\n", len(s), s) }

// jsonTexts returns requests with malformed or unusual JSON.
func jsonTexts() []badRequest {
	const deep = 129
	texts := []string{
		`{`, `}`, `{"a"`, `{"a":`, `{"a":1`, `{"a":1,`, `{"a":1,}`, `{,}`, `{"a" 1}`, `{"a":1 "b":2}`, `{"a":1}}`, `{"a":1}{}`, `{"a":1} x`,
		`{a:1}`, `{'a':1}`, `{1:2}`, `{"a":1;"b":2}`, `{"a"::1}`, `{null:1}`,
		`[`, `]`, `[1`, `[1,`, `[1,]`, `[,1]`, `[1 2]`, `[1]]`, `[1:2]`,
		`"`, `"a`, `"\"`, `"\x"`, `"\u"`, `"\u12"`, `"\u12g4"`, `'a'`, "\"a\nb\"", "\"a\tb\"", "\"\x00\"", "\"\x1f\"",
		"\"\xff\"", "{\"\xff\":1}", "\"\xc0\x80\"", "\"\xed\xa0\x80\"", "\"\xf8\x88\x80\x80\x80\"", "\xff", "\xef\xbb\xbf",
		"{}\xef\xbb\xbf", "\xef\xbb\xbf\xef\xbb\xbf{}", "{}\x00", "\x00",
		`01`, `-01`, `+1`, `-`, `.5`, `1.`, `1e`, `1e+`, `0x10`, `1_000`, `1,000`, `--1`, `1.2.3`, `1e400`, `-1e999`, `[1e309]`, `Infinity`,
		`-Infinity`, `NaN`, `1n`,
		`nul`, `True`, `None`, `undefined`, `tru`, `falsey`, `//x` + "\n1", `/*x*/1`, `1 // x`, `{"a":1} /* x */`, ` `, "\n",
		strings.Repeat("[", deep) + strings.Repeat("]", deep), strings.Repeat(`{"a":`, deep) + "1" + strings.Repeat("}", deep),
		strings.Repeat("[", 4<<20), strings.Repeat(`{"a":`, 1<<20), strings.Repeat("[{", 64) + "[",
	}
	all := each("JSON", texts, func(text string) badRequest { return bad("", post(text, typeJSON), 400, "bad_json") })
	return append(all,
		bad("malformed JSON for the problem type", post("{", "Content-Type: application/problem+json"), 400, "bad_json"),
		bad("malformed JSON labeled as a form", post("{", typeForm), 400, "bad_json"),
		fine("a JSON-like body without a content type", requestOf("POST", "/objects/still", " \t[1,"), 200),
		bad("malformed JSON in upper case", post("{", "Content-Type: APPLICATION/JSON"), 400, "bad_json"),
		fine("a duplicate key", requestOf("POST", "/objects/still", `{"a":1,"a":2}`, typeJSON), 200),
		fine("half a surrogate", requestOf("POST", "/objects/still", `"\ud800"`, typeJSON), 200),
		fine("128 levels", requestOf("POST", "/objects/still", strings.Repeat("[", deep-1)+strings.Repeat("]", deep-1), typeJSON), 200),
		fine("fields named after Lua internals",
			requestOf("POST", "/objects/still", `{"__index":{"__metatable":1},"_G":{}}`, typeJSON), 200),
	)
}

// types returns requests with malformed content types or unsupported encodings.
func types() []badRequest {
	all := each("Content-Type", []string{
		"x", "/", "text", "application/", "/json", "application json", "application/json/x", "text/plain; =", "text/plain; a",
		"text/plain; a=\"", "text/plain; charset=a; charset=b", "application/json, text/plain", "\"text/plain\"", "té/plain",
		"application/json; charset", "*/*/*", ";",
	}, func(text string) badRequest {
		return fine("", requestOf("POST", "/objects/still", "{}", "Content-Type: "+text), 200)
	})
	all = append(all, each("charset", []string{
		"latin1", "utf-16", "UTF-7", "utf8", "ebcdic", "\"iso-8859-1\"",
	}, func(text string) badRequest {
		return fine("", requestOf("POST", "/objects/still", "{}", typeJSON+"; charset="+text), 200)
	})...)
	all = append(all, bad("a body that is not gzip", post("x", "Content-Encoding: gzip"), 400, "bad_body"))
	return append(all, each("Content-Encoding", []string{
		"br", "deflate", "zstd", "gzip, gzip", "x", "identity, gzip", "aws-chunked",
	}, func(text string) badRequest {
		return bad("", post("x", "Content-Encoding: "+text), 415, "unsupported_content_encoding")
	})...)
}

const typeMultipart = "Content-Type: multipart/form-data; boundary=b"

func multipartOf(body string) string { return post(body, typeMultipart) }

// formPart formats one part of a multipart form.
func formPart(headers, content string) string {
	return "--b\r\n" + headers + "\r\n\r\n" + content + "\r\n"
}

func field(name, value string) string {
	return formPart("Content-Disposition: form-data; name="+name, value)
}

// file formats a part that contains a one-byte file.
func file(name string) string {
	return formPart("Content-Disposition: form-data; name=f; filename="+name, "y")
}

const end = "--b--\r\n"

// forms returns multipart forms that are malformed or oversized as a whole.
func forms() []badRequest {
	all := each("boundary", []string{"", "; boundary=\"\"", "; Boundary=''x", "; bound=b"}, func(text string) badRequest {
		return bad("", post(end, "Content-Type: multipart/form-data"+text), 400, "bad_form")
	})
	all = append(all, each("form", []string{
		"--b", "--b\r\n", "--b\r\nContent-Disposition: form-data; name=a", "--b\r\nContent-Disposition: form-data; name=a\r\n\r\n",
		"--b\r\nContent-Disposition: form-data; name=a\r\n\r\nx", "--b\r\nContent-Disposition: form-data; name=a\r\n\r\nx\r\n--",
		field("a", "1"), field("a", "1") + "--b", field("a", "1") + "--c--", file("x"), file("x") + "--b",
		strings.TrimSuffix(file("x"), "\r\n"),
		"--c\r\n\r\n--c--\r\n", "x", "", "\r\n", "--b-", "--bb--\r\n", "--B--\r\n", "{\"a\":1}", "a=1",
		"--b\r\nno header\r\n\r\nx\r\n" + end, "--b\r\n: x\r\n\r\nx\r\n" + end, "--b\r\nContent-Disposition\r\n\r\nx\r\n" + end,
	}, func(text string) badRequest {
		if text == "" {
			return bad("", post(chunk("\r\n")+"0\r\n\r\n", typeMultipart, "Transfer-Encoding: chunked"), 400, "bad_form")
		}
		return bad("", multipartOf(text), 400, "bad_form")
	})...)
	return append(all,
		bad("10,001 fields", multipartOf(strings.Repeat(field("a", ""), 10_001)+end), 413, "too_large"),
		bad("101 files", multipartOf(strings.Repeat(file("x"), 101)+end), 413, "too_large"),
		bad("a field above 8 MiB", multipartOf(field("a", strings.Repeat("x", 8<<20))+end), 413, "too_large"),
		bad("8 MiB before the first part", multipartOf(strings.Repeat("x\r\n", 3<<20)+field("a", "1")+end), 413, "too_large"),
		bad("8 MiB after the last part", multipartOf(field("a", "1")+end+strings.Repeat("x", 8<<20)), 413, "too_large"),
		bad("a length above 1 GiB and 8 MiB", post("", typeMultipart, fmt.Sprintf("Content-Length: %d", 1<<30+8<<20+1)), 413, "too_large"),
		bad("100,000 headers in a part",
			multipartOf(formPart("Content-Disposition: form-data; name=a"+strings.Repeat("\r\nX: y", 100_000), "x")+end), 400, "bad_form"),
		bad("a part header above 8 MiB",
			multipartOf(formPart("Content-Disposition: form-data; name=a\r\nX: "+strings.Repeat("y", 8<<20), "x")+end), 413, "too_large"),
		bad("a file for a missing object", requestOf("POST", "/objects/absent", file("x")+end, typeMultipart), 404, "not_found"),
		bad("a file for a missing handler", requestOf("PATCH", "/objects/still", file("x")+end, typeMultipart), 405, "method_not_allowed"),
		bad("a file for an unknown station",
			requestOf("POST", "/objects/target@elsewhere", file("x")+end, typeMultipart), 404, "no_such_station"),
		bad("a rollback with a file", multipartOf(file("x")+field("action", "rollback")+field("version_id", "0")+end), 400, "bad_version"),
	)
}

// badParts returns forms with a malformed part. Forms that must be rejected start with a valid file.
func badParts() []badRequest {
	all := each("part", []string{
		"Content-Disposition: form-data; name=a; filename=" + strings.Repeat("x", 1025),
		"Content-Disposition: form-data; name=a; filename=\"a\r\nb\"", "Content-Disposition: form-data; name=a\x00b",
		"Content-Disposition: form-data; name=a; filename=\"x\x00.png\"",
		"Content-Disposition: form-data; name=a; filename=x\r\nContent-Type: text/html\x7f",
		" Content-Disposition: form-data; name=a", "Content-Disposition: form-data; name=a\r\nX\x00: y",
		"Content-Disposition: form-data; name=a\r\nTransfer-Encoding",
	}, func(text string) badRequest {
		return bad("", multipartOf(file("good")+formPart(text, "x")+end), 400, "bad_form")
	})
	all = append(all, each("part with a missing or malformed name", []string{
		"X: y", "Content-Disposition:", "Content-Disposition: form-data", "Content-Disposition: form-data; name=",
		"Content-Disposition: form-data; name=\"\"", "Content-Disposition: attachment; name=a", "Content-Disposition: ;",
		"Content-Disposition: form-data; name=\"a", "Content-Disposition: form-data; name=a; name=b",
		"Content-Disposition: form-data; name=\"a\r\nX: y\"", "Content-Disposition: form-data; name=a; filename=a b",
		"Content-Disposition : form-data; name=a",
	}, func(text string) badRequest {
		return fine("", requestOf("POST", "/objects/still", formPart(text, "x")+end, typeMultipart), 200)
	})...)
	return append(all, each("part with a malformed content type", []string{
		"x", "text/plain; =", "/", "\xff",
	}, func(text string) badRequest {
		part := formPart("Content-Disposition: form-data; name=\"\xff\"; filename=\"\xff\"\r\nContent-Type: "+text, "x")
		return fine("", requestOf("POST", "/objects/still", part+field("a", "\xff")+end, typeMultipart), 200)
	})...)
}
