package stationtest

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// AwaitEqual waits until the exports of an object have the same state, files and log on all stations.
func (c *Cluster) AwaitEqual(t *testing.T, object string) {
	t.Helper()
	var last []string
	defer func() {
		if t.Failed() {
			t.Logf("the copies of %s are %s", object, strings.Join(last, "\n"))
		}
	}()
	var began time.Time // of the exports that are equal, which take seconds of a large object
	took := Until(t, "all copies of "+object+" are equal", func() bool {
		last, began = nil, time.Now()
		for _, m := range c.Members {
			last = append(last, c.Digest(m, object))
		}
		return len(slices.Compact(slices.Clone(last))) == 1
	})
	Within(t, "all copies of "+object+" are equal", took-time.Since(began), 5*time.Second)
}

// Digest returns a summary of the parts of an object's export that all replicas share.
func (c *Cluster) Digest(m *Member, object string) string {
	sums := ""
	err := c.Export(m, object, func(r io.Reader) error {
		for parts := tar.NewReader(r); ; {
			h, err := parts.Next()
			if errors.Is(err, io.EOF) {
				return nil
			}
			sum := sha256.New()
			if err == nil {
				_, err = io.Copy(sum, parts)
			}
			if err != nil {
				return err
			}
			if h.Name != "object.tsv" { // it has numbers that each station counts for itself
				sums += fmt.Sprintf("%s %d %.4x ", h.Name, h.Size, sum.Sum(nil))
			}
		}
	})
	if err != nil {
		return m.ID + ": " + err.Error()
	}
	return sums
}

// Export passes the export of m's replica to read.
func (c *Cluster) Export(m *Member, object string, read func(io.Reader) error) error {
	resp, err := c.Client.Get(*m.At.Load() + "/api/objects/" + object + "@" + m.ID + "/export")
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }() // it was read to its end, or the connection is lost
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return read(resp.Body)
}
