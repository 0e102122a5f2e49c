package stationtest

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// AwaitEqual waits until an object has the same state, history, files, log and versions on all stations.
func (c *Cluster) AwaitEqual(t *testing.T, object string) {
	t.Helper()
	var last []string
	defer func() {
		if t.Failed() {
			t.Logf("the replicas of %s are %s", object, strings.Join(last, "\n"))
		}
	}()
	var began time.Time // start of the last round of reads, which takes seconds for a large object
	took := testenv.Until(t, "all replicas of "+object+" are equal", func() bool {
		last, began = nil, time.Now()
		for _, m := range c.Members {
			last = append(last, c.Digest(m, object))
		}
		return len(slices.Compact(slices.Clone(last))) == 1
	})
	Within(t, "all replicas of "+object+" are equal", took-time.Since(began), 5*time.Second)
}

// Digest returns a summary of m's replica of an object.
func (c *Cluster) Digest(m *Member, object string) string {
	parts := []string{"state", "history", "files", "logs"}
	if !id.Object(object).IsInstance() {
		parts = append(parts, "versions")
	}
	sums := ""
	for _, part := range parts {
		sum, size := sha256.New(), 0
		err := ReadReplica(c, m, object, part, func(page map[string]json.RawMessage) {
			delete(page, "next_cursor")          // may be local to the station
			n, _ := fmt.Fprintf(sum, "%s", page) // never fails
			size += n
		})
		if err != nil {
			return m.ID + ": " + err.Error()
		}
		sums += fmt.Sprintf("%s %d %.4x ", part, size, sum.Sum(nil))
	}
	return sums
}

// ReadReplica calls read with each page of a listing, such as "state" or "logs", of m's replica of an object.
func ReadReplica[Page any](c *Cluster, m *Member, object, part string, read func(Page)) error {
	for query := (url.Values{"limit": {"1000"}}); ; {
		a := c.Request(http.MethodGet, m, "/api/objects/"+object+"@"+m.ID+"/"+part+"?"+query.Encode(), "")
		if a.Status != http.StatusOK {
			return fmt.Errorf("reading the %s of %s: %d %s", part, object, a.Status, a.Body)
		}
		var page Page
		var next struct {
			Cursor string `json:"next_cursor"`
		}
		if err := errors.Join(json.Unmarshal([]byte(a.Body), &page), json.Unmarshal([]byte(a.Body), &next)); err != nil {
			return err
		}
		read(page)
		if next.Cursor == "" {
			return nil
		}
		query.Set("cursor", next.Cursor)
	}
}
