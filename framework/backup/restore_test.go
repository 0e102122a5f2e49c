package backup

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// TestRestoreLosesItsHome checks that the operator learns of a partial restore, because no other station resumes it.
func TestRestoreLosesItsHome(t *testing.T) {
	m := New(Options{Sources: &sources.Manager{}, Staging: &reserved.Table{}})
	m.restoreAtHome = func(context.Context, id.Object, RestoreOptions, io.Reader, func(restoreEvent)) error {
		return errs.New(errs.Unknown, "", "Lost the connection.")
	}
	_, err := m.Restore(t.Context(), nil, RestoreOptions{})
	if !errs.Is(err, errs.Unknown) || !strings.Contains(errs.From(err).Text(), "Run the restore again") {
		t.Errorf("got %v, want the advice to run the restore again", err)
	}
}
