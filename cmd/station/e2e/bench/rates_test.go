//go:build slow || soak

package bench_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// These variables control how long TestRates runs. CI uses the small values, and "make bench" uses the large ones.
var (
	pairs = testenv.Size(1, 30)                                      // measurement pairs (empty and large object) per kind of commit
	side  = testenv.Size(20*time.Millisecond, 1500*time.Millisecond) // duration of one measurement
)

// rateLimit is the minimum commit rate of the large object, relative to an empty one.
const rateLimit = 0.9

// TestRates checks that an object's size does not affect its commit rate. It alternates between a large and an empty object, writing
// one log entry or one key per commit, with batches of 1 and of batchSize commits.
func TestRates(t *testing.T) {
	s := newStore(t)
	large := newObject(s, "large", boundKeys)
	large.fill(boundEntries)
	s.restart()
	large.boot = s.boot()

	for _, kind := range []struct {
		name  string
		batch int
		write func(*object, *storage.Commit)
	}{
		{"appends", 1, (*object).log},
		{"appends", batchSize, (*object).log},
		{"sets", 1, (*object).setAny},
		{"sets", batchSize, (*object).setAny},
	} {
		name := fmt.Sprintf("%s, %d at a time", kind.name, kind.batch)
		var ratios []float64
		for pair := range pairs {
			empty := newObject(s, id.Object(fmt.Sprintf("%s-%d-%d", kind.name, kind.batch, pair)), boundKeys)
			objects := [2]*object{empty, large}
			var rates [2]float64
			for i := range objects {
				i = (i + pair) % 2 // alternate which object goes first
				rates[i] = objects[i].rate(kind.batch, kind.write)
			}
			ratio := rates[1] / rates[0]
			ratios = append(ratios, ratio)
			t.Logf("%s: pair %2d: empty %6.0f/s, large %6.0f/s: %.3f", name, pair+1, rates[0], rates[1], ratio)
		}
		m := stationtest.Median(ratios)
		t.Logf("rates, %d entries and %d keys: %s: median ratio %.3f of %d pairs, %.3f to %.3f",
			boundEntries, boundKeys, name, m, len(ratios), ratios[0], ratios[len(ratios)-1])
		if stationtest.Strict && m < rateLimit {
			t.Errorf("%s: the large object's commit rate is %.3f of an empty one's, want at least %v", name, m, rateLimit)
		}
	}
}

// setAny sets a random key in commit c.
func (o *object) setAny(c *storage.Commit) { o.set(c, o.rnd.IntN(o.keys)) }

// rate commits for a fixed time and returns the commits per second.
func (o *object) rate(batch int, write func(*object, *storage.Commit)) float64 {
	o.to.t.Helper()
	commits := make([]storage.Commit, batch)
	began := time.Now()
	for n := 0; ; {
		for i := range commits {
			commits[i] = o.next()
			write(o, &commits[i])
		}
		if err := o.commit(commits); err != nil {
			o.to.t.Fatal(err)
		}
		n += batch
		if took := time.Since(began); took >= side {
			return float64(n) / took.Seconds()
		}
	}
}
