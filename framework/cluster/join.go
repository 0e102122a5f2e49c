package cluster

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"io"
	"log/slog"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// minTokenLength is the minimum length of a join token.
	minTokenLength = 16
	// maxJoinRequestBytes limits the size of a join request, which is unauthenticated.
	maxJoinRequestBytes = 4 << 10
	// joinTimeout limits the duration of a join, including the transfer of the registry.
	joinTimeout = time.Minute
	// joinRetryInterval is the time between two attempts to join.
	joinRetryInterval = time.Second
)

// joinRequest asks a member to admit a station.
type joinRequest struct {
	RequestedID id.Station `json:"wish"`
	Replace     id.Station `json:"replace,omitempty"`
	Format      int        `json:"format"` // the registry format that the station supports
	Address     string     `json:"address"`
	Proof       []byte     `json:"proof"`
}

// joinResponse is the response to a joinRequest.
type joinResponse struct {
	Refused    *errs.Error   `json:"refused,omitempty"`
	Proof      []byte        `json:"proof,omitempty"`
	Station    id.Station    `json:"station"`
	VoterID    string        `json:"voter_id"`
	Generation uint64        `json:"generation"`
	Stations   int           `json:"stations"` // number of stations, including the new one
	Registry   cluster.Delta `json:"registry"`
}

// proof returns a MAC with which one side of a connection proves that it knows the token. The MAC is bound to the TLS session, so
// it cannot be replayed on another connection.
func proof(conn *tls.Conn, token, side string) ([]byte, error) {
	s := conn.ConnectionState()
	secret, err := s.ExportKeyingMaterial("EXPORTER-station-join", []byte(side), sha256.Size)
	if err != nil {
		return nil, err
	}
	h := hmac.New(sha256.New, []byte(token))
	_, _ = h.Write(secret) // never fails
	return h.Sum(nil), nil
}

// Join asks a member to admit this station, and creates the cluster folder. It retries until the station is admitted or
// rejected. If the requested ID is taken, the station is assigned a different ID, unless it is replacing the station that has
// the requested ID. version is the version of the binary.
func Join(ctx context.Context, folder string, requested id.Station, version string, s Settings, log *slog.Logger) (*Identity, error) {
	if s.Token == "" {
		return nil, errs.New(errs.Invalid, "token_required",
			"A token is required to join a cluster. Run \"station cluster token\" on any member to get it.")
	}
	if err := s.check(requested); err != nil {
		return nil, err
	}
	draft, key, err := openDraft(folder)
	if err != nil {
		return nil, err
	}
	own, err := certificate(key, version)
	if err != nil {
		return nil, err
	}
	s.Listen = cmp.Or(s.Listen, DefaultListen)
	i := &Identity{Format: registry.Format, Listen: s.Listen, Advertise: s.Advertise, Next: toEnter}
	at, err := s.address(ctx)
	if err != nil {
		return nil, err
	}
	a := joinRequest{RequestedID: requested, Replace: s.Replace, Format: registry.Format, Address: at}
	started, logged := time.Now(), ""
	for {
		got, err := requestJoin(ctx, own, s, a)
		if err == nil {
			i.Station, i.VoterID, i.Generation = got.Station, got.VoterID, got.Generation
			if got.Stations == 2 {
				log.Info("a two-station cluster has only one voter: if that voter is lost, sources cannot be changed until you run " +
					"\"station cluster recover\" on the other station; add a third station to avoid this")
			}
			return i, i.commitDraft(draft, folder, got.Registry)
		}
		if errs.From(err).Code == registry.CodeRemoved { // the station was removed while it was joining
			return nil, errs.New(errs.Forbidden, registry.CodeRemoved,
				"This station was removed from the cluster while it was joining. Delete the folder %s and start the station again.", draft)
		}
		switch errs.KindOf(err) {
		// These errors are final. After any other error, the station may already have been admitted. Retrying is safe, because
		// the cluster recognizes the station by its key.
		case errs.Invalid, errs.Forbidden, errs.NotFound, errs.Conflict:
			return nil, err
		}
		level := slog.LevelInfo // normal when several stations start together and wait for the first one
		if time.Since(started) > joinTimeout {
			level = slog.LevelWarn
		}
		if now := level.String() + err.Error(); logged != now {
			logged = now
			log.Log(ctx, level, "cannot join the cluster yet; retrying", "at", s.Join, "error", err)
		}
		if !timeutil.Sleep(ctx, joinRetryInterval) {
			return nil, context.Cause(ctx)
		}
	}
}

// requestJoin makes one attempt to join. If the member rejects the request, the error is the member's *errs.Error.
func requestJoin(ctx context.Context, own tls.Certificate, s Settings, a joinRequest) (*joinResponse, error) {
	conn, err := dial(ctx, own, s.Join, protoJoin, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // the response was read, or the request has already failed
	// Closing the connection makes the pending read or write fail.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_ = conn.SetDeadline(time.Now().Add(joinTimeout)) // if this fails, so does the write
	a.Proof, err = proof(conn, s.Token, "joins")
	if err != nil {
		return nil, err
	}
	if err := json.NewEncoder(conn).Encode(a); err != nil {
		return nil, err
	}
	got := new(joinResponse)
	if err := json.NewDecoder(conn).Decode(got); err != nil {
		return nil, err
	}
	if got.Refused != nil {
		return nil, got.Refused
	}
	if theirs, err := proof(conn, s.Token, "admits"); err != nil || !hmac.Equal(theirs, got.Proof) {
		return nil, errs.New(errs.Forbidden, "bad_member",
			"The server at %s does not know the join token, so it is not a member of this cluster.", s.Join)
	}
	return got, nil
}

// serveJoin serves one join request on an unauthenticated connection. It calls known once the joining station has proved that it
// knows the token.
func (n *Node) serveJoin(conn *tls.Conn, known func()) {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout)) // if this fails, so does the read
	var a joinRequest
	// The client is unauthenticated, and a real station retries.
	if err := json.NewDecoder(io.LimitReader(conn, maxJoinRequestBytes)).Decode(&a); err != nil {
		return
	}
	_ = conn.SetDeadline(time.Now().Add(joinTimeout)) // if this fails, so does the write
	ctx, cancel := context.WithTimeout(n.ctx, joinTimeout)
	defer cancel()
	got, err := n.authenticateJoin(ctx, conn, a, known)
	if err != nil {
		level := slog.LevelWarn
		if errs.Is(err, errs.Unavailable) { // the station will retry
			level = slog.LevelInfo
		}
		n.port.joinLog.Do(func() { n.log.Log(ctx, level, "rejected a join request", "from", conn.RemoteAddr(), "error", err) })
		got = joinResponse{Refused: rpc.WireError(err)}
		got.Refused.Op = ""
	}
	_ = json.NewEncoder(conn).Encode(got) // if this fails, the station retries
}

// authenticateJoin admits a station that proves that it knows the token.
func (n *Node) authenticateJoin(ctx context.Context, conn *tls.Conn, a joinRequest, known func()) (joinResponse, error) {
	token := n.Registry.Token()
	if token == "" { // the first station has not bootstrapped the registry yet
		return joinResponse{}, noLeader(nil)
	}
	theirs, err := proof(conn, token, "joins")
	if err != nil {
		return joinResponse{}, err
	}
	if !hmac.Equal(theirs, a.Proof) {
		return joinResponse{}, errs.New(errs.Forbidden, "bad_token",
			"The join token is wrong. Run \"station cluster token\" on any member to get the correct one.")
	}
	known()
	if _, err := id.ParseStation(string(a.RequestedID)); err != nil {
		return joinResponse{}, err
	}
	got, err := n.admit(ctx, a, keyOf(conn.ConnectionState()))
	if err != nil {
		return joinResponse{}, err
	}
	got.Proof, err = proof(conn, token, "admits")
	return got, err
}

// admit adds a station to the registry. The leader then adds the station's voter ID to Raft.
func (n *Node) admit(ctx context.Context, a joinRequest, key []byte) (joinResponse, error) {
	if len(key) == 0 { // every certificate with another type of key would match this station; see keyOf
		return joinResponse{}, errs.New(errs.Forbidden, "", "The station has no Ed25519 key, or was removed from the cluster.")
	}
	if needs := n.Registry.Format(); a.Format < needs {
		return joinResponse{}, errs.New(errs.Conflict, "old_version",
			"This station's version is too old for the cluster. Install the version that the other stations run.")
	}
	if a.Replace != "" {
		if err := n.checkLost(ctx, a.Replace); err != nil {
			return joinResponse{}, err
		}
	}
	s, err := n.Registry.AddStation(ctx, registry.Station{ID: a.RequestedID, Key: key, Address: a.Address, Format: a.Format}, a.Replace)
	if err != nil {
		return joinResponse{}, err
	}
	n.log.Info("station joined the cluster", "station", s.ID, "at", s.Address)
	return joinResponse{
		Station:    s.ID,
		VoterID:    s.VoterID,
		Generation: n.me.Generation,
		Stations:   len(n.Registry.Stations()),
		Registry:   n.Registry.Snapshot(),
	}, nil
}

// checkLost returns an error unless a station can be replaced: it must be unreachable and have no objects.
func (n *Node) checkLost(ctx context.Context, station id.Station) error {
	if n.reachable()[station] {
		return errs.New(errs.Unavailable, "station_active",
			"Station %q is still running. Stop it before you replace it.", station)
	}
	if o := n.peer(station); o != nil && time.Since(o.startedAt) < peerTimeout {
		return errs.New(errs.Unavailable, "", "Cannot yet determine whether station %q is still running. Try again shortly.", station)
	}
	if err := n.Registry.Sync(ctx); err != nil { // the station may have just received objects
		return err
	}
	// An empty replacement that cannot reach its peers would run these objects without their data.
	if n.Registry.HomeCounts()[station] > 0 {
		return errs.New(errs.Unavailable, "", "The other stations have not yet taken over the objects from station %q. Try again.", station)
	}
	return nil
}

// handleRejoin readmits a known station that needs a new voter ID, for example because it missed a recovery.
func (n *Node) handleRejoin(ctx context.Context, from id.Station, a joinRequest) (joinResponse, error) {
	s, _ := n.Registry.Station(from)
	a.RequestedID, a.Replace = from, ""
	return n.admit(ctx, a, s.Key)
}

// rejoin obtains a new voter ID in the newer cluster generation that a peer reports.
func (n *Node) rejoin(from *peer) {
	if !n.rejoining.CompareAndSwap(false, true) {
		return
	}
	n.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(n.ctx, joinTimeout)
		defer cancel()
		if err := n.renewVoterID(ctx, from); err != nil {
			n.log.Warn("cannot get a new voter ID yet; retrying", "error", err) // the next heartbeat calls rejoin again
			n.rejoining.Store(false)
		}
	})
}

func (n *Node) renewVoterID(ctx context.Context, from *peer) error {
	got, err := n.remote.rejoin(ctx, from.id, joinRequest{Format: registry.Format, Address: *n.address.Load()})
	if err != nil {
		return err
	}
	if got.Generation > n.me.Generation {
		n.log.Warn("the cluster was recovered while this station was unreachable; rejoining")
	}
	i := n.me
	i.Station, i.VoterID, i.Generation, i.Next, i.Lost = got.Station, got.VoterID, got.Generation, toJoin, false
	before := n.Registry.Snapshot()
	if alone := registry.ExtractMissing(before, got.Registry); len(alone) > 0 {
		n.log.Warn("the registry has lost sources that this station still has; restoring them unless they have been replaced",
			"objects", alone)
	}
	if err := i.initVoter(n.opts.Folder, got.Registry, before); err != nil {
		return err
	}
	n.log.Warn("this station has a new voter ID and is restarting", "generation", i.Generation)
	n.requestRestart()
	return nil
}
