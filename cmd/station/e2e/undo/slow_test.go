//go:build slow || soak

package undo_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestModelOnBolt(t *testing.T) {
	t.Parallel()
	runModel(t, testenv.Size(1, 20), func(t *testing.T) storage { return storage{flags: stationtest.BoltFlags(t)} })
}

// TestModelInCluster moves the object and kills its home. All requests go through a third station, which forwards them.
func TestModelInCluster(t *testing.T) {
	t.Parallel()
	r, c := testenv.Rand(t), stationtest.NewCluster(t, 3)
	entry, first, second := c.Members[0], c.Members[1], c.Members[2]
	for i := range testenv.Size(1, 5) {
		c.AwaitAllVoting(t)
		m := newModel(t, r, entry.URL, fmt.Sprint("model", i))
		m.cluster = c
		m.release(script{})
		for _, home := range []*stationtest.Member{first, second} {
			c.Move(t, m.object, home)
			awaitHome(t, c, m.object)
			m.run(dataOperations)
		}
		c.AwaitEqual(t, m.object)
		failOver(t, c, second, m.object)
		m.run(dataOperations)
	}
}

// TestRenameInCluster renames a tenant under concurrent writes on three stations.
func TestRenameInCluster(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	c.AwaitAllVoting(t)
	m := newModel(t, testenv.Rand(t), c.Members[0].URL, "")
	m.cluster = c
	s := newSaaS(m)
	for range testenv.Size(2, 20) {
		s.renameTenant()
	}
}

// failOver kills an object's home and waits for another station to take over.
func failOver(t *testing.T, c *stationtest.Cluster, home *stationtest.Member, object string) {
	home.Kill()
	awaitHome(t, c, object)
	c.Leader(t)
}

// awaitHome waits until a change that is sent to the first station reaches the object.
func awaitHome(t *testing.T, c *stationtest.Cluster, object string) {
	testenv.Until(t, object+" accepts changes", func() bool {
		r := c.Request(http.MethodDelete, c.Members[0], "/api/objects/"+object+"/state?key=none", "")
		return strings.Contains(r.Body, "no_such_key")
	})
}

// largeClub returns the number of members and the size of their notes for a large club. In both small and full-size test runs, the total
// exceeds the 8 MiB that one call may write.
func largeClub() (members, notes int) { return testenv.Size(3000, 100_000), testenv.Size(3000, 100) }

func TestLargeUndo(t *testing.T) {
	for name, flags := range map[string][]string{"tsv": nil, "bolt": stationtest.BoltFlags(t)} {
		t.Run(name, func(t *testing.T) {
			s := launch(t, t.TempDir(), flags...)
			members, notes := largeClub()
			if name == "bolt" { // on two cores, bbolt needs about as long to store 100,000 changes as a read may wait
				members = min(members, 50_000)
			}
			c := newClub(t, s.URL, members, notes)
			c.damage()
			c.rollBack()
			c.undoUnderLoad()
			s.Shutdown()
		})
	}
}

// TestLargeUndoInCluster checks that the replicas receive a commit that is larger than their queues.
func TestLargeUndoInCluster(t *testing.T) {
	cluster := stationtest.NewCluster(t, 3)
	entry, home := cluster.Members[0], cluster.Members[1]
	members, notes := largeClub()
	c := newClub(t, entry.URL, members, notes)
	c.cluster = cluster
	cluster.Move(t, "club", home)
	awaitHome(t, cluster, "club")
	c.damage()
	c.rollBack()
	c.undoUnderLoad()
	want := cluster.Digest(home, "club")
	for _, replica := range cluster.Members {
		testenv.Until(t, replica.ID+" has caught up", func() bool { return cluster.Digest(replica, "club") == want })
	}
	failOver(t, cluster, home, "club")
	if n := c.damaged(); n != 0 {
		t.Errorf("%d members are damaged on the new home", n)
	}
}
