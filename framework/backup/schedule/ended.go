package schedule

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/id"
)

// Backup settings belong to a station, so a cluster's backups end when the last station that has them is replaced.

// TableName is the name of the reserved table that holds a standalone station's record.
const TableName = "backups"

// tableID stands for the cluster's scheduled backups in "station accept-loss".
const tableID id.Object = reserved.Prefix + TableName

const endedProblem = "The cluster has made scheduled backups, but none of its stations makes them now."

// expectsBackups reports whether the cluster has made backups, and the operator has not accepted their end.
func (s *Scheduler) expectsBackups() bool {
	r, _ := decode(s.Table.Records()) // a station with backup settings reports a damaged record
	return s.RPC != nil && len(r.Inherited) > 0 && !r.EndAccepted
}

// hasEnded reports whether backups are expected, although no station is set up to make them. A station that does not
// respond may be, and health reports it anyway.
func (s *Scheduler) hasEnded(ctx context.Context) bool {
	if s.dest != nil || !s.expectsBackups() || len(s.Cluster.ActivePeers()) < len(s.Cluster.Stations())-1 {
		return false
	}
	status, complete := s.status(ctx)
	return complete && status.Station == ""
}

// watchEnd updates the result of endReasons. Only the first station looks, so that health has one warning.
func (s *Scheduler) watchEnd(ctx context.Context) {
	isFirst := !slices.ContainsFunc(s.Cluster.Stations(), func(other id.Station) bool { return other < s.Station })
	ended := isFirst && s.hasEnded(ctx)
	s.update(func() { s.ended = ended })
}

// endReasons returns a warning if the backups have ended. It does no I/O.
func (s *Scheduler) endReasons() []health.Reason {
	s.mu.Lock()
	ended := s.ended
	s.mu.Unlock()
	if !ended || !s.expectsBackups() {
		return nil
	}
	advice := fmt.Sprintf("Add the backup block to a station's settings, and restart it. "+
		`To continue without scheduled backups, run "station accept-loss %s".`, tableID)
	return []health.Reason{{Kind: health.ReasonBackup, Grade: health.Warning, Problem: endedProblem, Advice: advice}}
}

// AcceptEnd dismisses the warning that the backups have ended, until the next one is made. It does nothing unless
// object is empty or is the ID that the warning names. It returns a sentence if there was such a warning.
func (s *Scheduler) AcceptEnd(ctx context.Context, object id.Object) ([]string, error) {
	isSelected := object == "" || object == tableID
	if !isSelected || !s.hasEnded(ctx) {
		return nil, nil
	}
	err := s.Table.Update(ctx, func(records map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		r, err := decode(records)
		if err != nil {
			return nil, err
		}
		r.EndAccepted = true
		return r.encode()
	})
	return []string{endedProblem}, err
}
