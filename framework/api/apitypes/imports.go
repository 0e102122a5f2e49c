package apitypes

// MaxImportRows is the maximum number of rows in an ImportRequest.
const MaxImportRows = 5000

// ImportRequest is the body of each step of an import: checking its batches, beginning it, and storing its batches.
type ImportRequest struct {
	// Name identifies the rows, for example by their hash, in at most 64 bytes. A later run with the same name continues the import.
	Name      string      `json:"name"`
	Overwrite bool        `json:"overwrite,omitzero"` // replace different values
	Plan      ImportPlan  `json:"plan,omitzero"`      // from the response to the previous check
	Offset    int         `json:"offset,omitzero"`    // the number of rows in the earlier batches
	Rows      []ImportRow `json:"rows,omitzero"`
}

// ImportRow is a row to import.
type ImportRow struct {
	Row
	Line int `json:"line,omitzero"` // where the row starts in its file, for error messages
}

// ImportPlan describes what the rows that have been checked so far would change.
type ImportPlan struct {
	New       int   `json:"new,omitzero"`
	Replaced  int   `json:"replaced,omitzero"`
	Unchanged int   `json:"unchanged,omitzero"`
	Growth    int64 `json:"growth,omitzero"`    // of the state, in bytes
	UndoSize  int64 `json:"undo_size,omitzero"` // in bytes
	Saves     bool  `json:"saves,omitzero"`     // an undo cannot reverse the import, so the object is saved first
	Continues bool  `json:"continues,omitzero"` // the rows finish an interrupted import, and share its reversal

	Retyped string `json:"retyped,omitzero"` // a field in which another type replaces a string, or the reverse
}

// ImportChecked is the response to POST /api/objects/{id}/state/import/check.
type ImportChecked struct {
	OK
	Plan ImportPlan `json:"plan"`
}

// ImportBegun is the response to POST /api/objects/{id}/state/import.
type ImportBegun struct {
	OK
	Reverse string `json:"reverse,omitzero"` // the command that reverses the import; absent if a failed save was discarded
	Caution string `json:"caution,omitzero"` // what else that command discards, or why there is none
}
