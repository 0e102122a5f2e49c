package sources_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// fragile is a line that keeps a script from loading if the variable BROKEN is set.
const fragile = "assert(not env.get 'BROKEN')\n"

func reportsLoad(b *fixture, object id.Object) bool {
	return slices.ContainsFunc(b.HealthReasons(b.T.Context()), func(r health.Reason) bool {
		return r.Kind == health.ReasonLoad && r.Grade == health.Critical && r.Object == object
	})
}

func awaitRecords(b *fixture, n int) {
	testenv.Until(b.T, fmt.Sprint(n, " sites are recorded"), func() bool { return len(b.HostRecords.Records()) == n })
}

// TestRecordedNames checks that a site that does not load or cannot be read keeps its names, that an unchanged record is not written
// again, and that the record ends with the script or its names.
func TestRecordedNames(t *testing.T) {
	b := newServer(t, "shop.lua", fragile+withHost("'shop.example.com'", "shop"), "blog.lua", fragile+withHost("'blog.example.com'", ""),
		"lost.lua", withHost("'lost.example.com'", "lost"))
	awaitRecords(b, 3)
	written := b.Info("station.internal.hosts").Sequence
	b.Restart()
	b.WantSite("shop.example.com", "shop")
	b.Crash()
	b.Env = map[string]string{"BROKEN": "yes"}
	b.Lose("lost", 1, errs.New(errs.Corrupt, "", "damaged"))
	b.Boot()
	b.WantSite("shop.example.com", "shop")
	b.WantSite("lost.example.com", "lost")
	testenv.Until(t, "both scripts are reported", func() bool { return reportsLoad(b, "shop") && reportsLoad(b, "blog") })
	if now := b.Info("station.internal.hosts").Sequence; now != written {
		t.Errorf("the restarts wrote the records %d times", now-written)
	}
	b.Must(b.Put("shop", returns("no names")))
	b.Must(b.Delete(t.Context(), "blog", ""))
	if reportsLoad(b, "shop") || reportsLoad(b, "blog") {
		t.Error("a fixed or deleted script is still reported")
	}
	b.WantSite("shop.example.com", "")
	b.WantSite("blog.example.com", "")
	awaitRecords(b, 1)
}

// TestLoadFailsOnOneStation checks that a station on which a site never loads follows the names that its peer records.
func TestLoadFailsOnOneStation(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 2)
	s[1].Env = map[string]string{"BROKEN": "yes"}
	s[1].Restart()
	for _, name := range []string{"old.example.com", "new.example.com"} {
		s[0].Must(s[0].Put("shop", fragile+withHost("'"+name+"'", "shop")))
		s[1].AwaitSite(name, "shop")
	}
	s[1].WantSite("old.example.com", "")
	testenv.Until(t, "the script is reported", func() bool { return reportsLoad(s[1], "shop") })
	if reportsLoad(s[0], "shop") {
		t.Error("the station on which the script loads reports it")
	}
}
