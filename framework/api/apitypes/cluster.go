package apitypes

import (
	"encoding/json"

	"github.com/dbbasic/station/sdk/id"
)

// Endpoint is the address of a station's HTTP API. Its fields are zero if the address is unknown or a Unix socket.
type Endpoint struct {
	Host string `json:"host"`
	Port int    `json:"port"`
	URL  string `json:"url"`
}

// ClusterInfo describes the responding station.
type ClusterInfo struct {
	OK
	StationID id.Station `json:"station_id"`
	IsLeader  bool       `json:"is_master"` // a standalone station is its own leader
	Role      string     `json:"role"`      // master or station
	Endpoint
	ClusterEndpoint string `json:"cluster_endpoint"` // URL followed by "/cluster"
}

// StationList holds the cluster's stations, sorted by ID.
type StationList struct {
	OK
	StationID   id.Station `json:"station_id"` // the responding station
	IsLeader    bool       `json:"is_master"`  // the responding station is the leader
	Stations    []Station  `json:"stations"`
	Count       int        `json:"count"`
	ActiveCount int        `json:"active_count"`
}

// Station is a member of the cluster.
type Station struct {
	StationID id.Station `json:"station_id"`
	Endpoint
	LastHeartbeat  Time           `json:"last_heartbeat"`
	IsActive       bool           `json:"is_active"` // the station is reachable
	Version        string         `json:"version"`   // the version of the station's binary
	Metrics        StationMetrics `json:"metrics"`
	ClusterAddress string         `json:"cluster_address"` // HOST:PORT that other stations connect to; empty if standalone
	IsLeader       bool           `json:"is_master"`
	IsVoter        bool           `json:"is_voter"`
	Homes          int            `json:"homes"`           // number of objects whose home is this station
	Shards         *int           `json:"shards,omitzero"` // only on shared storage
	TakingOver     int            `json:"taking_over"`     // number of objects that are still moving to this station
	IsDrained      bool           `json:"is_drained"`
	IsSyncing      bool           `json:"is_syncing"`            // the station is still catching up after startup
	CopiedBytes    int64          `json:"copied_bytes,omitzero"` // copied or verified since startup, except for ordinary replication
	LagSeconds     float64        `json:"lag_seconds"`           // age of the oldest change that this station has not yet replicated

	Backlog int    `json:"backlog,omitzero"` // objects and instances that must replicate before this station's moves
	Stalled string `json:"stalled,omitzero"` // why this station cannot hand over its objects, and what to do
}

// StationMetrics reports the load on a station's machine.
type StationMetrics struct {
	CPUPercent    float64 `json:"cpu_percent"`
	MemoryPercent float64 `json:"memory_percent"`
	ObjectCount   int     `json:"object_count"`
}

// InitRequest makes a standalone station the first member of a cluster.
type InitRequest struct {
	ClusterListen string `json:"cluster_listen,omitzero"` // HOST:PORT to listen on
	Advertise     string `json:"advertise,omitzero"`      // HOST:PORT that the other stations connect to
}

// JoinToken holds the secret that a station needs to join the cluster.
type JoinToken struct {
	OK
	Token string `json:"token"`
}

// RemoveRequest removes a station from the cluster permanently.
type RemoveRequest struct {
	StationID id.Station `json:"station_id"`
	Force     bool       `json:"force,omitzero"` // remove the station even if conflicts or the data of objects are lost with it
}

// DrainRequest moves all objects away from a station.
type DrainRequest struct {
	StationID id.Station `json:"station_id,omitzero"` // defaults to the responding station
	Undo      bool       `json:"undo,omitzero"`       // let the station receive objects again
}

// StationConfirmation confirms a change to a station.
type StationConfirmation struct {
	Confirmation
	StationID id.Station `json:"station_id"`
}

// MoveRequest moves an object to another home.
type MoveRequest struct {
	ObjectID    id.Object  `json:"object_id"`
	FromStation id.Station `json:"from_station,omitzero"` // fail unless this is the current home
	ToStation   id.Station `json:"to_station"`
	CopyOnly    bool       `json:"copy_only,omitzero"` // do not move; just wait until the replica on ToStation is up to date
}

// Moved confirms a move.
type Moved struct {
	ObjectConfirmation
	FromStation     id.Station `json:"from_station"`
	ToStation       id.Station `json:"to_station"`
	DurationMS      float64    `json:"duration_ms"`
	DurationSeconds float64    `json:"duration_seconds"` // the same duration, for clients of the HTTP aliases
}

// ConflictList holds the cluster's unresolved conflicts.
type ConflictList struct {
	OK
	Conflicts       []Conflict   `json:"conflicts"`
	Count           int          `json:"count"`
	MissingStations []id.Station `json:"missing_stations,omitzero"` // stations that did not respond, whose conflicts are missing
}

// Conflict identifies changes that a station's replica had and the object's home lacks.
type Conflict struct {
	ConflictID  string     `json:"conflict_id"`
	ObjectID    id.Object  `json:"object_id"`
	FromStation id.Station `json:"from_station"` // the station that had the changes, and stores the conflict
}

// ConflictDetails is a Conflict with its changes.
type ConflictDetails struct {
	OK
	Conflict
	State        State    `json:"state"`
	DeletedKeys  []string `json:"deleted_keys"`
	Files        []File   `json:"files"`
	DeletedFiles []string `json:"deleted_files"`

	DeletesInstance bool `json:"deletes_instance,omitzero"` // the changes include the deletion of the instance
	SendsMessages   int  `json:"sends_messages,omitzero"`   // the number of undelivered messages among the changes

	JobsAndMessages []json.RawMessage `json:"jobs_and_messages,omitzero"` // as they are stored
}

// ConflictResolved confirms that a conflict was applied or discarded.
type ConflictResolved struct {
	Confirmation
	Conflict
}
