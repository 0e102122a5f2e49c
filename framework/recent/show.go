package recent

import (
	"net/url"
	"strings"

	"github.com/dbbasic/station/framework/host"
)

// show gives a call as people may see it, or the little that has a limited size.
func (c *call) show(whole bool) host.EndedCall {
	shown := c.EndedCall
	shown.Omitted = !whole
	var passwords *strings.Replacer // which a form may have twice, as "password" and as "again"
	if shown.Query = ""; whole {
		passwords = c.passwords()
		shown.Query = showPairs(hideInQuery(passwords, c.Query))
	}
	if c.kept == nil {
		return shown
	}
	if r := c.kept.repeated.Load(); r != nil {
		shown.RepeatedAs = r.as
	}
	sent := &c.kept.call
	shown.Sent = &host.Sent{Type: sent.Type, Size: c.kept.size, Lost: c.lost()}
	if !whole {
		return shown
	}
	shown.Sent.Header = hideFields(passwords, showFields(sent.Header))
	shown.Sent.Form = hideFields(passwords, showFields(sent.Form))
	shown.Sent.Uploads = sent.Uploads
	if isJSON(sent) {
		body, _ := showJSON(string(sent.Body)) // what is no JSON may be anything
		shown.Sent.Body = string(hideInJSON(passwords, []byte(body)))
	}
	return shown
}

// ShowPath gives a path as people may see it: without secrets, from what the wildcards of its route stand for.
func ShowPath(path string, values []host.Field) string {
	for _, v := range values {
		if !isSecret(v.Name) || v.Value == "" {
			continue
		}
		parts := strings.Split(path, "/")
		for i := range parts {
			if parts[i] != "" && strings.Contains(v.Value, unescape(parts[i])) {
				parts[i] = Hidden
			}
		}
		path = strings.Join(parts, "/")
	}
	return showPairs(path)
}

// HidePath hides the secrets in the path of a call. Browsers and proxies repeat the path in headers.
func HidePath(c *host.EndedCall, values []host.Field) {
	c.Path = ShowPath(c.Path, values)
	for _, v := range values {
		if !isSecret(v.Name) || v.Value == "" || c.Sent == nil {
			continue
		}
		hide := strings.NewReplacer(v.Value, Hidden, url.PathEscape(v.Value), Hidden)
		for i := range c.Sent.Header {
			c.Sent.Header[i].Value = hide.Replace(c.Sent.Header[i].Value)
		}
	}
}

// HideWholePath is HidePath for a call of which nobody knows what in its path is secret.
func HideWholePath(c *host.EndedCall) {
	if len(c.Path) < 2 {
		return
	}
	path := c.Path
	c.Path = "/" + Hidden
	if c.Sent != nil {
		for i := range c.Sent.Header {
			c.Sent.Header[i].Value = strings.ReplaceAll(c.Sent.Header[i].Value, path, c.Path)
		}
	}
}
