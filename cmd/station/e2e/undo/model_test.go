//go:build slow || external || browser || soak

package undo_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// operation is one kind of step in a random sequence. It sends requests to the station and makes the corresponding changes to the model.
type operation[M any] struct {
	name  string
	times int // in one sequence
	run   func(M)
}

// dataOperations lists the operations that affect a single object. They also work in a cluster.
var dataOperations = []operation[*model]{
	{"call", 22, (*model).callScript},
	{"edit", 5, (*model).editKey},
	{"erase", 1, (*model).eraseKeys},
	{"undo", 6, (*model).undoChanges},
	{"undo to a time", 5, (*model).undoToTime},
	{"save", 3, (*model).saveScript},
}

// stationOperations need a standalone station.
var stationOperations = []operation[*model]{
	{"try", 5, (*model).tryCall},
	{"replay", 2, (*model).replayCall},
	{"deploy", 7, (*model).deployScript},
	{"roll back a deployment", 4, (*model).rollBackDeployment},
	{"roll back", 3, (*model).rollBackScript},
	{"go back past a migration", 1, (*model).goBackPastMigration},
	{"prune", 1, (*model).pruneScript},
	{"token", 4, (*model).toggleToken},
	{"back up", 3, (*model).backUp},
	{"restore a backup", 1, (*model).restoreBackup},
	{"interrupt a restore", 1, (*model).interruptRestore},
	{"rebuild the station", 1, (*model).rebuildStation},
	{"restore deleted", 1, (*model).restoreDeleted},
	{"restart", 2, (*model).restart},
}

// model describes the expected contents of a station after a sequence of random operations.
type model struct {
	*target
	project
	rand *rand.Rand

	newStorage func(*testing.T) storage
	storage    storage
	station    *stationtest.Station // nil in a cluster
	folder     string               // has the station's scripts and data

	releases int    // the number of scripts so far
	highest  uint64 // the highest version number on this station
	backups  []backup
	tokens   []token
	listener *listener // nil if there is none
	expired  time.Time // when all keys with a short ttl have expired
}

// newModel returns the model of an object that does not exist yet. If the test fails, the steps taken so far are logged.
func newModel(t *testing.T, r *rand.Rand, url, name string) *model {
	m := &model{target: newTarget(t, url, name), rand: r, project: project{data: newData()}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("steps:\n%s", strings.Join(m.trace, "\n"))
		}
	})
	return m
}

// shuffled returns the steps of one sequence.
func shuffled[M any](r *rand.Rand, operations []operation[M]) (steps []operation[M]) {
	for _, o := range operations {
		steps = append(steps, slices.Repeat([]operation[M]{o}, o.times)...)
	}
	r.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	return steps
}

// run runs operations in random order and compares the station with the model after each one.
func (m *model) run(operations []operation[*model]) {
	m.check()
	for _, step := range shuffled(m.rand, operations) {
		m.note("-- %s", step.name)
		if m.isHot() {
			m.release(m.sameMigrations())
			m.check()
		}
		if m.station != nil && m.oneIn(40) { // the step finds a cold object
			m.restart()
		}
		step.run(m)
		if m.station != nil && m.oneIn(40) { // the step's migrations may still be running
			m.restart()
		}
		m.check()
	}
}

func (m *model) isInstance() bool { return id.Object(m.object).IsInstance() }

func (m *model) oneIn(n int) bool { return m.rand.IntN(n) == 0 }

func pick[T any](m *model, choices ...T) T { return choices[m.rand.IntN(len(choices))] }

// pickRecent returns a random element from near the end of a list.
func pickRecent[T any](m *model, list []T) T { return pick(m, list[max(0, len(list)-20):]...) }

func (m *model) equal(what string, got, want any) {
	m.t.Helper()
	if !reflect.DeepEqual(got, want) {
		m.t.Fatalf("%s:\ngot  %+v\nwant %+v", what, got, want)
	}
}

// runModel checks two random sequences for each seed, each on a new station: one on an ordinary object, and one on tenants. To reproduce a
// sequence, pass the number in its subtest name to -seed.
func runModel(t *testing.T, seeds int, newStorage func(*testing.T) storage) {
	first := testenv.Seed(t)
	for seed := first; seed < first+uint64(seeds); seed++ {
		sequence := func(name string, run func(*model)) {
			t.Run(fmt.Sprint(name, "-", seed), func(t *testing.T) {
				t.Parallel()
				m := newModel(t, rand.New(rand.NewPCG(seed, 0)), "", "model")
				m.newStorage = newStorage
				m.startEmpty()
				run(m)
				m.station.Shutdown()
			})
		}
		sequence("object", func(m *model) {
			m.deployFirst()
			m.run(slices.Concat(dataOperations, dataOperations, stationOperations))
		})
		sequence("tenants", runTenants)
	}
}

// TestModel checks that history, expiration, migrations, deployments, rollbacks, undo, backups, tokens, events, dry runs, tenants and
// restarts behave as documented in any combination.
func TestModel(t *testing.T) {
	t.Parallel()
	runModel(t, testenv.Size(1, 20), func(*testing.T) storage { return storage{} })
}
