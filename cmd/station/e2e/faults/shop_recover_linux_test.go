//go:build external

package faults_test

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestShopOnLostServers checks an application's invariants on a station that is lost and recovered from S3; see shopRun.
func TestShopOnLostServers(t *testing.T) {
	eachSeed(t, func(run *shopRun) {
		s := shopRecovery{
			shopRun: run,
			bucket:  stationtest.StartS3(run.t, stationtest.S3Options{}),
			plan:    testenv.RandFrom(run.random.Uint64()),
		}
		s.longestFault = time.Second
		s.Env = append(s.Env, s.bucket.Env...)
		s.Flags = func(*stationtest.Member) []string { return nil }
		server := s.Add(s.t)
		s.openShops()
		s.startClients()
		stopBackups := s.repeat(s.every(2*time.Second, func() { s.Request("POST", server, "/api/backups", "") }))
		faults := []shopFault{s.kill, s.killPlugin, s.restart}
		if testenv.Soak {
			faults = append(faults, s.freeze, s.fillDisk, s.lose, s.loseUnprotected)
		}
		s.round(s.plan, faults)
		s.lose(server)
		s.awaitResponses(100)
		concurrently(s.stopClients, s.stopReleases, stopBackups).Wait()
		s.verifyInvariants()
		s.verifyProvider()
		s.recoverToRandomTime(server)
	})
}

func concurrently(tasks ...func()) *sync.WaitGroup {
	var running sync.WaitGroup
	for _, task := range tasks {
		running.Go(task)
	}
	return &running
}

// shopRecovery is a shopRun on one station with continuous backup.
type shopRecovery struct {
	*shopRun
	bucket *stationtest.S3
	plan   *rand.Rand // not shared with the clients
}

// awaitProtected returns a time up to which the station has promised that nothing will be lost.
func (s shopRecovery) awaitProtected(server *stationtest.Member) time.Time {
	server.AwaitRecoverable(s.t, time.Now())
	s.awaitResponses(50) // too late for the backup that made the station protected
	promised := time.Now()
	server.AwaitRecoverable(s.t, promised)
	time.Sleep(time.Duration(s.plan.Int64N(int64(time.Second)))) // to any moment between two uploads
	return promised
}

func (s shopRecovery) lose(server *stationtest.Member) func() {
	s.replaceUnderLoad(server, s.awaitProtected(server))
	return nil
}

// loseUnprotected loses the server after a crash, before the next backup has finished.
func (s shopRecovery) loseUnprotected(server *stationtest.Member) func() {
	promised := s.awaitProtected(server)
	s.kill(server)
	s.bucket.Inject(stationtest.S3Faults{Drop: stationtest.PackUploads})
	s.startKilled()
	s.awaitResponses(150)
	s.replaceUnderLoad(server, promised)
	return nil
}

// replaceUnderLoad kills and recovers the station. It also replaces the clients, which remember responses that may no longer hold.
func (s shopRecovery) replaceUnderLoad(server *stationtest.Member, promised time.Time) {
	s.kill(server)
	s.bucket.Heal()
	stopping := concurrently(s.stopClients, s.stopReleases)
	recovered := s.recoverFolder(server)
	stopping.Wait()
	if recovered.Before(promised) { // correct only if nothing changed in between
		recovered = promised
	}
	s.resumeAt(recovered)
	s.startClients()
}

// recoverToRandomTime recovers the station to the moment when a random write was acknowledged. The clients must have stopped.
func (s shopRecovery) recoverToRandomTime(server *stationtest.Member) {
	server.AwaitRecoverable(s.t, time.Now())
	var list struct {
		Recoverable []struct{ From, Until time.Time }
	}
	s.must(s.get(server.URL+"/api/backups", &list))
	var times []time.Time
	for _, w := range s.writes {
		for _, span := range list.Recoverable {
			if w.outcome == applied && w.ended.After(span.From) && w.ended.Before(span.Until) {
				times = append(times, w.ended)
			}
		}
	}
	if len(times) == 0 {
		s.t.Fatalf("no write is in the recoverable ranges %v", list.Recoverable)
	}
	at := times[int(s.plan.Float64()*float64(len(times)))]
	s.kill(server)
	recovered := s.recoverFolder(server, "--at", at.Format(time.RFC3339Nano))
	if recovered.After(at) {
		s.t.Errorf("recovered the station as of %v, want no later than %v", recovered, at)
	}
	s.resumeAt(at)
	s.verifyInvariants()
}

// recoverFolder deletes a killed station's data, and recovers it in a new folder. It returns the time of the last recovered change.
func (s shopRecovery) recoverFolder(server *stationtest.Member, flags ...string) time.Time {
	testenv.Eventually(s.t, "the data folder is deleted", func() error { // the plugins may still be writing
		return os.RemoveAll(filepath.Join(server.Dir, "data"))
	})
	server.Dir = s.NewDir()
	return s.bucket.TakeOver(s.t, server.Dir, flags...)
}

// resumeAt starts a station that was recovered to the given time. It checks the releases and pages before new ones can hide a loss.
func (s shopRecovery) resumeAt(at time.Time) {
	s.rewind(at)
	s.startKilled()
	var shops map[string]shopState
	testenv.Eventually(s.t, "the recovered shops have migrated", func() (err error) {
		_, shops, err = s.readAll(s.anyStation())
		return err
	})
	s.verifyReleases(shops)
	for _, shop := range s.shops {
		for _, kind := range pageKinds {
			var page shopPage
			testenv.Eventually(s.t, "the recovered page is served", func() error {
				return s.get(s.anyStation()+"/objects/"+shop+"/pages/"+kind, &page)
			})
			s.checkRevision(page, "the recovered "+kind+" page", s.possibleRevisions(shop, kind))
		}
	}
}

// rewind changes the expectations to those for a station that was recovered to the given time.
func (s shopRecovery) rewind(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes, s.edits = rewindWrites(s.writes, at), rewindWrites(s.edits, at)
	s.shops = nil
	for _, w := range s.edits {
		switch {
		case w.outcome != applied:
		case w.kind == "open":
			s.shops = append(s.shops, w.shop)
		case w.kind == "release":
			s.live.Store(int64(w.count))
		}
	}
	for id, question := range s.provided {
		if question.accepted.After(at) {
			s.provided[id] = providedQuestion{accepted: question.accepted}
		}
	}
}

// rewindWrites returns the writes with their outcomes as of the given time. It copies them, because backups refer to the originals.
func rewindWrites(writes []shopWrite, at time.Time) []shopWrite {
	writes = slices.Clone(writes)
	for i, w := range writes {
		switch {
		case w.outcome == refused || w.outcome == lost:
		case w.began.After(at):
			writes[i].outcome = lost
		case w.ended.After(at):
			writes[i].outcome = unknown
		}
	}
	return writes
}
