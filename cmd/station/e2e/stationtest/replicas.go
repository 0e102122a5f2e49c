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

// AwaitEqual waits until an object's exports have the same state, files and log on all stations.
func (c *Cluster) AwaitEqual(t *testing.T, object string) {
	t.Helper()
	var last []string
	defer func() {
		if t.Failed() {
			t.Logf("the replicas of %s are %s", object, strings.Join(last, "\n"))
		}
	}()
	var began time.Time // start of the last round of exports, which takes seconds for a large object
	took := Until(t, "all replicas of "+object+" are equal", func() bool {
		last, began = nil, time.Now()
		for _, m := range c.Members {
			last = append(last, c.Digest(m, object))
		}
		return len(slices.Compact(slices.Clone(last))) == 1
	})
	Within(t, "all replicas of "+object+" are equal", took-time.Since(began), 5*time.Second)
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
			if h.Name != "object.tsv" { // contains counters that are local to each station
				sums += fmt.Sprintf("%s %d %.4x ", h.Name, h.Size, sum.Sum(nil))
			}
		}
	})
	if err != nil {
		return m.ID + ": " + err.Error()
	}
	return sums
}

// Export exports m's replica of an object and passes the archive to the read function.
func (c *Cluster) Export(m *Member, object string, read func(io.Reader) error) error {
	resp, err := c.Client.Get(*m.At.Load() + "/api/objects/" + object + "@" + m.ID + "/export")
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }() // nothing to do if closing fails
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return read(resp.Body)
}
