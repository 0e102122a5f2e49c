package apitypes

import (
	"regexp"
	"strings"

	"github.com/dbbasic/station/sdk/id"
)

// HistoryPage is a page of the changes to an object's state, newest first.
type HistoryPage struct {
	OK
	ObjectID   id.Object       `json:"object_id"`
	Changes    []HistoryChange `json:"changes"`
	Count      int             `json:"count"`              // changes on this page
	BeginsAt   Time            `json:"begins_at,omitzero"` // earlier changes are not in the history; omitted if none are missing
	Off        bool            `json:"off,omitzero"`       // the history is turned off for the object or the requested key
	NextCursor string          `json:"next_cursor,omitzero"`
}

// HistoryChange is a recorded change to a key.
type HistoryChange struct {
	Timestamp Time   `json:"timestamp"`
	Key       string `json:"key"`
	Before    Value  `json:"before,omitzero"`     // omitted if the change created the key
	After     Value  `json:"after,omitzero"`      // omitted if the change deleted the key
	BeforeTTL bool   `json:"before_ttl,omitzero"` // "before" is omitted because the key had a ttl
	AfterTTL  bool   `json:"after_ttl,omitzero"`  // "after" is omitted because the key got a ttl
	RequestID string `json:"request_id,omitzero"`
	Version   uint64 `json:"version,omitzero"` // the script version that made the change
	Actor     string `json:"actor,omitzero"`   // the operator who made the change
	Thinned   bool   `json:"thinned,omitzero"` // "after" includes later changes that have no entry of their own
}

// HistoryErased confirms that keys were erased together with their history.
type HistoryErased struct {
	ObjectConfirmation
	Erased int `json:"erased"` // number of keys
}

// RevertPlan describes what an undo changes. The counts cover all keys, but the lists of changes and conflicts hold only one page.
type RevertPlan struct {
	Changed     int `json:"changed"`     // keys that change, including those that are deleted
	Deleted     int `json:"deleted"`     // keys that are deleted
	Conflicting int `json:"conflicting"` // conflicts; unless they are skipped, they prevent the operation

	Changes   []RevertedKey `json:"changes"`
	Conflicts []RevertedKey `json:"conflicts"`

	Migrations  []string        `json:"migrations,omitzero"`   // the migrations whose markers are reverted
	CodeVersion uint64          `json:"code_version,omitzero"` // with_code: the version to roll back to, unless its code is live
	Warnings    []RevertWarning `json:"warnings"`              // show all of them before asking for confirmation
}

// RevertedKey is a key that an undo either changes or is unable to change.
type RevertedKey struct {
	Key     string `json:"key,omitzero"`     // omitted in a conflict with a job, messages, or a key that is no longer in the history
	Job     string `json:"job,omitzero"`     // the name of the waiting job that causes a conflict
	Current Value  `json:"current,omitzero"` // omitted if the key does not exist
	Target  Value  `json:"target,omitzero"`  // the value to store, which a conflict prevents; omitted if the key is to be deleted
	Note    string `json:"note,omitzero"`    // human-readable: the reason for a conflict

	LaterRequests []string `json:"later_requests,omitzero"` // the first few requests whose changes cause the conflict
	Messages      bool     `json:"messages,omitzero"`       // the changes sent or applied messages; "force" overrides this conflict
}

// RevertWarning describes how the result of an undo might differ from what the user expects.
type RevertWarning struct {
	Code    string `json:"code"`    // machine-readable
	Message string `json:"message"` // human-readable
}

// RevertPreview is the preview of an undo.
type RevertPreview struct {
	OK
	ObjectID id.Object `json:"object_id"`
	RevertPlan
	Preview    string `json:"preview"` // send this as the parameter "preview" to confirm this preview
	NextCursor string `json:"next_cursor,omitzero"`

	Refused      bool                `json:"refused,omitzero"`      // the conflicts prevent the operation
	Alternatives []RevertAlternative `json:"alternatives,omitzero"` // what to try instead
}

// RevertAlternative is a next step after a refused undo.
type RevertAlternative struct {
	Title   string `json:"title"`
	Caution string `json:"caution,omitzero"`
	Command string `json:"command"`
	Path    string `json:"path"` // of the preview or list to get, relative to the object's URL
}

// Reverted confirms an undo.
type Reverted struct {
	ObjectConfirmation
	RevertPlan
	RequestID    string   `json:"request_id"`              // identifies the changes in the history
	NewVersionID uint64   `json:"new_version_id,omitzero"` // with_code: the version that the rollback created
	Reverse      []string `json:"reverse"`                 // the commands that reverse the operation, in order; empty if there are none
	ReverseTo    Time     `json:"reverse_to,omitzero"`     // if all keys went back to a time: the "to" of the reversal

	Notes []DeployNote `json:"notes,omitzero"` // how the script fits the data
}

// shellSafe matches a word that needs no quotes in a shell.
var shellSafe = regexp.MustCompile(`^[\w./:-]+$`)

// ShellQuote quotes a word for use in a suggested command.
func ShellQuote(word string) string {
	if shellSafe.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
