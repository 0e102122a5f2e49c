package schedule

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/backup/logship"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/id"
)

// Each station has its own ReplacedFolder, and keeps the backups that it made in a folder while it was in charge.

// peerListTimeout is how long a peer may take to list its backups. A paused station never responds.
const peerListTimeout = 10 * time.Second

// Listing is a list of backups.
type Listing struct {
	Backups    []Backup `json:"backups"`
	Unreadable []string `json:"unreadable"` // a sentence for each station or snapshot that is missing from the list

	Recoverable []Range                   `json:"-"` // oldest first; empty without a log
	Streams     map[string]logship.Extent `json:"-"` // by name, including those without a backup
}

// Scheduled returns the backups that are not in ReplacedFolder.
func (l *Listing) Scheduled() []Backup {
	return slices.DeleteFunc(slices.Clone(l.Backups), func(b Backup) bool { return IsReplaced(b.ID) })
}

type listQuery struct {
	Scheduled bool   `json:"scheduled"` // include the destination
	Except    string `json:"except"`    // unless it is this restic repository, which the caller lists itself; redacted
}

// List returns the backups of all stations, newest first. It returns errs.Unavailable if it cannot list those of this station.
func (s *Scheduler) List(ctx context.Context) (Listing, error) { return s.list(ctx, true) }

func (s *Scheduler) list(ctx context.Context, scheduled bool) (Listing, error) {
	all, err := s.listHere(ctx, s.Station, listQuery{Scheduled: scheduled})
	if err != nil {
		return Listing{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, peerListTimeout)
	defer cancel()
	peers := rpc.Gather(s.Cluster.Stations(), func(peer id.Station) (Listing, bool) {
		const format = "Cannot list the backups on station %q: %s"
		if !slices.Contains(s.Cluster.ActivePeers(), peer) {
			return Listing{Unreadable: []string{fmt.Sprintf(format, peer, "It is not active.")}}, peer != s.Station
		}
		found, err := s.listAt(ctx, peer, listQuery{scheduled, Redact(s.To)})
		if err != nil {
			found.Unreadable = []string{fmt.Sprintf(format, peer, describe(err))}
		}
		return found, true
	})
	for _, peer := range slices.Sorted(maps.Keys(peers)) {
		all.Unreadable = append(all.Unreadable, peers[peer].Unreadable...)
		for _, b := range peers[peer].Backups {
			if !slices.ContainsFunc(all.Backups, func(known Backup) bool { return known.ID == b.ID }) { // stations can share a folder
				all.Backups = append(all.Backups, b)
			}
		}
	}
	if !scheduled {
		return all, nil
	}
	r, err := decode(s.Table.Records()) // after the listing, so that it has the series of a backup that has just been saved
	all.Backups = s.markBehind(r.annotate(all.Backups))
	if c := s.continuous(all.Recoverable); c != nil {
		all.Recoverable = c.Recoverable
	}
	return all, err
}

func (s *Scheduler) listHere(ctx context.Context, _ id.Station, q listQuery) (Listing, error) {
	all, err := s.replaced.list(ctx)
	if err != nil { // the scheduled backups may be what the operator needs
		all.Unreadable = []string{describe(unreadable(s.Replaced, err))}
	}
	for i := range all.Backups {
		all.Backups[i].ID = ReplacedFolder + "/" + all.Backups[i].ID
	}
	if q.Scheduled && s.dest != nil && (!IsRestic(s.To) || Redact(s.To) != q.Except) {
		found, err := s.dest.list(ctx)
		if err != nil {
			return Listing{}, unreadable(s.To, err)
		}
		found.Backups, found.Unreadable = append(all.Backups, found.Backups...), append(all.Unreadable, found.Unreadable...)
		all = found
	}
	for i := range all.Backups {
		all.Backups[i].Station = s.Station
	}
	return all, nil
}

// openHere returns the content of a backup that listHere lists.
func (s *Scheduler) openHere(ctx context.Context, _ id.Station, id string) (io.ReadCloser, error) {
	from, where := s.dest, s.To
	if IsReplaced(id) || from == nil {
		from, where = s.replaced, s.Replaced
	}
	r, err := from.open(ctx, filepath.Base(id))
	if err != nil {
		return nil, unreadable(where, err)
	}
	return r, nil
}
