package workspacetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// Get returns the response body of an object's GET, or the error code if the call fails.
func (b *Station) Get(object id.Object) string {
	r, err := b.Kernel.Invoke(b.T.Context(), model.Call{Object: object, Method: "GET", RequestID: "r"})
	if err != nil {
		return errs.From(err).CodeOf()
	}
	return string(r.Body)
}

// Expect waits until a GET request to an object returns want, and returns how long that took.
func (b *Station) Expect(object id.Object, want string) time.Duration {
	b.T.Helper()
	return testenv.Eventually(b.T, fmt.Sprintf("GET %s returns %q", object, want), func() error {
		if got := b.Get(object); got != want {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}

// Versions returns the sources of an object's versions, oldest first. The version numbers must be consecutive.
func (b *Station) Versions(object id.Object) []string {
	b.T.Helper()
	list, err := b.Store.Versions(b.T.Context(), storage.VersionsQuery{Object: object, Limit: storage.MaxPage})
	b.Must(err)
	texts := make([]string, len(list))
	for i, v := range list {
		if v.Number != list[0].Number-uint64(i) { // the first number is above 1 if the object replaces a deleted object
			b.T.Fatalf("version %d of %s is out of sequence at index %d of %d", v.Number, object, i, len(list))
		}
		full, err := b.Store.Version(b.T.Context(), object, v.Number)
		b.Must(err)
		texts[len(list)-1-i] = string(full.Text)
	}
	return texts
}

// WantVersions checks the result of Versions.
func (b *Station) WantVersions(object id.Object, want ...string) {
	b.T.Helper()
	if d := cmp.Diff(want, b.Versions(object)); d != "" {
		b.T.Errorf("versions of %s (-want +got):\n%s", object, d)
	}
}

// Info returns an object's storage info.
func (b *Station) Info(object id.Object) storage.ObjectInfo {
	b.T.Helper()
	info, err := b.Kernel.Info(b.T.Context(), object)
	b.Must(err)
	return info
}

// Entries returns an object's log as text.
func (b *Station) Entries(object id.Object) string {
	b.T.Helper()
	page, err := b.Storage.Logs(b.T.Context(), storage.LogsQuery{Object: object, Limit: storage.MaxPage, Oldest: true})
	b.Must(err)
	var all strings.Builder
	for _, e := range page.Entries {
		fmt.Fprintf(&all, "%s %s %s\n", e.Level, e.Message, e.Fields)
	}
	return all.String()
}

// Put saves a source on top of the newest version, like a request over HTTP.
func (b *Station) Put(object id.Object, text string) error {
	_, err := b.Publish(b.T.Context(), sources.Publication{Object: object, Text: []byte(text), Author: "someone"})
	return err
}

// RollBackTo rolls an object back to a version.
func (b *Station) RollBackTo(object id.Object, version uint64) (sources.RolledBack, error) {
	return b.Rollback(b.T.Context(), sources.Publication{Object: object}, version)
}

// TakeOut takes scripts and modules out of service, as a deployment does.
func (b *Station) TakeOut(paths ...string) error {
	_, err := b.Apply(b.T.Context(), sources.ChangeSet{Remove: paths})
	return err
}

// DeleteObject deletes an object unconditionally.
func (b *Station) DeleteObject(object id.Object) error {
	return b.Delete(b.T.Context(), object, "")
}

// WantIncarnation checks the sources of an object's current incarnation, and that no version number is lower than "first".
func (b *Station) WantIncarnation(object id.Object, first uint64, want ...string) {
	b.T.Helper()
	list, err := b.Store.Versions(b.T.Context(), storage.VersionsQuery{Object: object, Limit: storage.MaxPage})
	b.Must(err)
	if n := len(list); n == 0 || list[n-1].Number < first {
		b.T.Fatalf("versions of %s = %+v, want numbers of at least %d", object, list, first)
	}
	var texts []string
	for _, row := range slices.Backward(list) {
		v, err := b.Store.Version(b.T.Context(), object, row.Number)
		b.Must(err)
		texts = append(texts, string(v.Text))
	}
	if d := cmp.Diff(want, texts); d != "" {
		b.T.Errorf("versions of %s starting at %d (-want +got):\n%s", object, first, d)
	}
}

// WantServed checks an object's response without waiting.
func (b *Station) WantServed(object id.Object, want string) {
	b.T.Helper()
	if got := b.Get(object); got != want {
		b.T.Errorf("GET %s = %q, want %q", object, got, want)
	}
}

// WatchFor calls an object continuously until the returned function is called, and fails the test on any response that is not allowed.
func (b *Station) WatchFor(object id.Object, allowed ...string) (end func()) {
	ctx, stop := context.WithCancel(b.T.Context())
	var Calls sync.WaitGroup
	Calls.Go(func() {
		for ctx.Err() == nil {
			if got := b.Get(object); !slices.Contains(allowed, got) {
				b.T.Errorf("unexpected response from %s: %q", object, got)
				return
			}
		}
	})
	return func() { stop(); Calls.Wait() }
}

// WantSite checks which object serves a host name. want is empty if no object should serve the name.
func (b *Station) WantSite(name string, want id.Object) {
	b.T.Helper()
	if got, err := b.Sites.Site(b.T.Context(), name); got != want || err != nil {
		b.T.Errorf("Site(%s) = %q, %v; want %q", name, got, err, want)
	}
}

// AwaitSite waits until an object serves a host name. A new version starts serving calls slightly before it is listed.
func (b *Station) AwaitSite(name string, want id.Object) {
	b.T.Helper()
	testenv.Until(b.T, name+" is "+string(want), func() bool {
		got, err := b.Sites.Site(b.T.Context(), name)
		return got == want && err == nil
	})
}

// Export returns an object's archive.
func (b *Station) Export(object id.Object) []byte {
	b.T.Helper()
	r, err := b.Archives.Export(b.T.Context(), object)
	b.Must(err)
	archive, err := io.ReadAll(r)
	b.Must(errors.Join(err, r.Close()))
	return archive
}

// ImportAs restores an archive and its modules under an ID that is not in use.
func (b *Station) ImportAs(object id.Object, archive []byte) (archives.Imported, error) {
	return b.Archives.Restore(b.T.Context(), b.PrepareRestore(object, archive), bytes.NewReader(archive))
}

// PrepareRestore does what package backup does before it restores an object: it inspects the archive and restores the modules.
func (b *Station) PrepareRestore(object id.Object, archive []byte) archives.Restoration {
	b.T.Helper()
	boot, err := b.Storage.Boot(b.T.Context())
	b.Must(err)
	found, err := b.Archives.Inspect(object, boot.Number, bytes.NewReader(archive))
	b.Must(err)
	how := archives.Restoration{Object: object, Path: string(object) + ".lua", Head: found.Head, Modules: archives.ModuleNumbers{}}
	for _, m := range found.Modules {
		v := storage.Version{Number: m.Version, Author: "station", Hash: storage.Hash(m.Text), Text: m.Text}
		_, missing := b.Lookup(m.Module)
		how.Modules[m.Module], err = b.Imports.RestoreModule(b.T.Context(), m.Path, []storage.Version{v}, missing != nil)
		b.Must(err)
	}
	return how
}
