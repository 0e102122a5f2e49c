package backup

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

func TestPeekManifest(t *testing.T) {
	var want Manifest
	for i := range 100 { // several blocks
		want.Objects = append(want.Objects, Item{ID: id.Object(fmt.Sprint("cart:", i))})
	}
	var b bytes.Buffer
	if err := newWriter(&b).close(&want); err != nil {
		t.Fatal(err)
	}
	r := bytes.NewReader(b.Bytes())
	if got, err := PeekManifest(r, want.Size); err != nil || !slices.Equal(got.Objects, want.Objects) {
		t.Errorf("got %v, %v", got, err)
	}
	for size := range want.Size {
		if _, err := PeekManifest(r, size); !errs.Is(err, errs.Invalid) {
			t.Fatalf("truncated to %d bytes: got %v", size, err)
		}
	}
}
