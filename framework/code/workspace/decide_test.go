package workspace

import (
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/errs"
)

func TestDecide(t *testing.T) {
	var none content
	old, edit, saved, moved := content{"a/b.lua", "1"}, content{"a/b.lua", "2"}, content{"a/b.lua", "3"}, content{"a_b.lua", "1"}
	corrupt, down := errs.New(errs.Corrupt, "", "Damaged."), errs.New(errs.Unavailable, "", "Down.")
	for name, c := range map[string]struct {
		file, stored, base content
		versionsLost       bool
		superseded, broken bool
		unreadable         error
		want               action
	}{
		"unchanged":                      {file: old, stored: old, base: old, want: doMatch},
		"same change on both sides":      {file: edit, stored: edit, base: old, want: doMatch},
		"removed on both sides":          {file: none, stored: none, base: old, want: doMatch},
		"new file":                       {file: edit, want: doPush},
		"edited":                         {file: edit, stored: old, base: old, want: doPush},
		"edited, does not load":          {file: edit, stored: old, base: old, broken: true, want: doPush},
		"moved":                          {file: moved, stored: old, want: doPush},
		"file removed":                   {file: none, stored: old, base: old, want: doPush},
		"edited, object removed":         {file: edit, stored: none, base: old, want: doPush},
		"saved":                          {file: old, stored: saved, base: old, want: doPull},
		"saved, file removed":            {file: none, stored: saved, base: old, want: doPull},
		"moved in storage":               {file: old, stored: moved, base: old, want: doPull},
		"object removed":                 {file: old, stored: none, base: old, want: doRemove},
		"object removed, file in error":  {file: edit, stored: none, base: old, superseded: true, want: doRemove},
		"edited and saved":               {file: edit, stored: saved, base: old, want: doDiverge},
		"saved again over a broken file": {file: edit, stored: old, base: old, superseded: true, broken: true, want: doDiverge},
		"saved again, file loads now":    {file: edit, stored: old, base: old, superseded: true, want: doPush},
		"newest versions lost":           {file: edit, stored: old, base: edit, versionsLost: true, want: doPush},
		"text lost":                      {file: old, stored: old, unreadable: corrupt, want: doPush},
		"text lost, edited":              {file: edit, stored: old, base: old, unreadable: corrupt, want: doPush},
		"text lost, file outdated":       {file: old, stored: saved, base: old, unreadable: corrupt, want: doNothing},
		"text lost, no file":             {file: none, stored: old, base: old, unreadable: corrupt, want: doNothing},
		"storage down":                   {file: edit, stored: old, base: old, unreadable: down, want: doNothing},
	} {
		var head sources.Head
		head.Path, head.Hash, head.Version, head.Unreadable = c.stored.Path, c.stored.Hash, 2, c.unreadable
		head.FileError = sources.SourceError{Superseded: c.superseded, Hash: c.file.Hash}
		was := base{content: c.base, Version: 2}
		if c.versionsLost {
			was.Version = 3
		}
		if got := decide(c.file, head, was, func() bool { return c.broken }); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
