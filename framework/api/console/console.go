// Package console has the files of the page at /console/: a program in the operator's browser, which asks the HTTP API for all that it
// shows. They are served as they were written, and nothing has to be built. Read DESIGN.md first.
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

// Page is the name of the document. It finds out by its address what to show.
const Page = "index.html"

// Headers belong to all of these files. The page runs no script and loads no style but its own, asks no other host, and is in no frame.
// Where another page has opened it in a tab, that page loses sight of it.
var Headers = map[string]string{
	"Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob:; connect-src 'self'; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
	"Cross-Origin-Opener-Policy":   "same-origin",
	"Cross-Origin-Resource-Policy": "same-origin",
	"Referrer-Policy":              "no-referrer",
}

//go:embed index.html icon.svg starter.lua app css lib
var embedded embed.FS

// Starter is the script that a new object begins with, with OBJECT for its id.
//
//go:embed starter.lua
var Starter string

// File is one of the console's files.
type File struct {
	Type   string // for Content-Type
	ETag   string // of Text and of Packed
	Text   []byte
	Packed []byte // by gzip
}

// types are those of the files, whatever the machine's own table says.
var types = map[string]string{
	".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8",
	".svg": "image/svg+xml", ".txt": "text/plain; charset=utf-8", ".lua": "text/plain; charset=utf-8",
}

var (
	mu     sync.Mutex
	opened = map[string]*File{}
)

// Open gives a file by its path, such as "app/main.js". Who works on the console sets STATION_CONSOLE to its folder: then each request reads
// the file anew. Errors: that of fs.ReadFile.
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
