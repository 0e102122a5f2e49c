// Package console embeds the web console, a single-page application at /console/ that gets all its data
// from the HTTP API. The files are served as written, without a build step. See DESIGN.md.
package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path"
	"sync"
)

// Page is the name of the console's only HTML document. The URL determines which view is shown.
const Page = "index.html"

// Headers are sent with every console file. They restrict the page to scripts, styles and connections from its own
// origin, forbid framing, and isolate the page from the window that opened it.
var Headers = map[string]string{
	"Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob:; connect-src 'self'; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
	"Cross-Origin-Opener-Policy":   "same-origin",
	"Cross-Origin-Resource-Policy": "same-origin",
	"Referrer-Policy":              "no-referrer",
}

//go:embed index.html icon.svg starter.lua app css docs lib
var embedded embed.FS

// Starter is the template for a new object's script. OBJECT is the placeholder for the object's ID.
//
//go:embed starter.lua
var Starter string

// File is one of the console's files.
type File struct {
	Type   string // for Content-Type
	ETag   string // a weak ETag that is valid for both Text and Packed
	Text   []byte
	Packed []byte // Text, compressed with gzip
}

// types maps file extensions to media types, independently of the system's MIME table.
var types = map[string]string{
	".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8",
	".svg": "image/svg+xml", ".txt": "text/plain; charset=utf-8", ".lua": "text/plain; charset=utf-8",
}

var (
	mu     sync.Mutex
	opened = map[string]*File{}
)

// Open returns the file with the given path, such as "app/main.js", or an error from fs.ReadFile. For development, set
// STATION_CONSOLE to the console's source folder; Open then reads the file from that folder on every call.
func Open(name string) (*File, error) {
	if folder := os.Getenv("STATION_CONSOLE"); folder != "" {
		return read(os.DirFS(folder), name)
	}
	mu.Lock()
	defer mu.Unlock()
	if f := opened[name]; f != nil {
		return f, nil
	}
	f, err := read(embedded, name)
	if err == nil {
		opened[name] = f
	}
	return f, err
}

func read(from fs.FS, name string) (*File, error) {
	text, err := fs.ReadFile(from, name)
	if err != nil {
		return nil, err
	}
	kind := types[path.Ext(name)]
	if kind == "" {
		return nil, fmt.Errorf("%s: %w", name, fs.ErrNotExist)
	}
	var packed bytes.Buffer
	w, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(text); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	sum := sha256.Sum256(text)
	return &File{Type: kind, ETag: `W/"` + hex.EncodeToString(sum[:16]) + `"`, Text: text, Packed: packed.Bytes()}, nil
}
