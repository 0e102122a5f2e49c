package server

import (
	"reflect"
	"testing"
)

func TestStoreHasNoCommit(t *testing.T) {
	if _, found := reflect.TypeFor[Store]().MethodByName("Commit"); found {
		t.Error("Commit bypasses the backup log; use Begin, or add Commit to logship.Writer")
	}
}
