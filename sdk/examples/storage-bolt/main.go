// Storage-bolt is a storage plugin that keeps all of a station's data in a single bbolt database file.
package main

import (
	"bytes"
	"errors"
	"path/filepath"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/dbbasic/station/sdk"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/kv"
)

var options = kv.Options{Info: plugin.Info{Name: "bolt", Version: "0.1.0"}, Open: open}

func main() { sdk.Serve(kv.New(options)) }

// database implements kv.DB, which documents the requirements for each method.
type database struct{ *bolt.DB }

// bucket is the name of the bucket (bbolt's term for a table) that holds all keys.
var bucket = []byte("station")

func open(dir string, _ plugin.Values) (kv.DB, error) {
	config := &bolt.Options{Timeout: time.Second, FreelistType: bolt.FreelistMapType}
	db, err := bolt.Open(filepath.Join(dir, "objects.db"), 0o600, config)
	if err != nil {
		return nil, err
	}
	if err := db.Update(func(t *bolt.Tx) error {
		_, err := t.CreateBucketIfNotExists(bucket)
		return err
	}); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return database{db}, nil
}

func (d database) View(f func(kv.Reader) error) error {
	return d.DB.View(func(t *bolt.Tx) error { return f(transaction{t.Bucket(bucket)}) })
}

// Update returns nil only after bbolt has synced the file.
func (d database) Update(f func(kv.Writer) error) error {
	return kv.DiskFull(d.DB.Update(func(t *bolt.Tx) error { return f(transaction{t.Bucket(bucket)}) }))
}

// transaction implements kv.Reader and kv.Writer. The embedded bucket provides Put and Delete.
type transaction struct{ *bolt.Bucket }

func (t transaction) Get(key []byte) ([]byte, error) { return t.Bucket.Get(key), nil }

func (t transaction) Range(from, to []byte, down bool, use func(key, value []byte) bool) error {
	c := t.Cursor()
	k, v := c.Seek(from)
	next := c.Next
	if down {
		next = c.Prev
		if k, _ = c.Seek(to); k == nil { // every key sorts before the end of the range
			k, v = c.Last()
		} else {
			k, v = c.Prev()
		}
	}
	for k != nil && bytes.Compare(from, k) <= 0 && bytes.Compare(k, to) < 0 && use(k, v) {
		k, v = next()
	}
	return nil
}
