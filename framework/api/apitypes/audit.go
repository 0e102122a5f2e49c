package apitypes

import "github.com/dbbasic/station/sdk/id"

// AuditPage is a page of the audit trail.
type AuditPage struct {
	OK
	Entries         []AuditEntry `json:"entries"`
	Count           int          `json:"count"` // entries on this page
	NextCursor      string       `json:"next_cursor,omitzero"`
	FollowCursor    string       `json:"follow_cursor"`             // with order=asc, selects the entries recorded after this response
	MissingStations []id.Station `json:"missing_stations,omitzero"` // stations that did not respond, whose entries are missing
}

// AuditEntry describes one change, or one attempt to make a change.
type AuditEntry struct {
	EntryID   string     `json:"entry_id"` // unique in the cluster
	Timestamp Time       `json:"timestamp"`
	Actor     string     `json:"actor"`           // a token's name, "operator" or "station"
	Via       string     `json:"via"`             // token, session, local or file
	Client    string     `json:"client,omitzero"` // IP address; omitted for a Unix socket or a file
	Action    string     `json:"action"`          // such as "state.set"
	ObjectID  id.Object  `json:"object_id,omitzero"`
	Target    string     `json:"target,omitzero"` // name of the key, file, job, token, station or conflict
	Detail    string     `json:"detail,omitzero"` // human-readable, such as "version 3"
	Outcome   string     `json:"outcome"`         // ok, denied, failed or unknown
	Code      string     `json:"code,omitzero"`   // the error code, unless the outcome is ok
	RequestID string     `json:"request_id,omitzero"`
	StationID id.Station `json:"station_id"` // the station that recorded the entry
}
