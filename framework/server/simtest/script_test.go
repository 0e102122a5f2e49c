package simtest_test

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/sdk/storage"
)

//go:embed testdata/object.lua
var script string

// change describes what one simulated call does. The script writes the call's number to the listed keys and files and to the log, tries to
// book a seat, publishes an event, and schedules a job.
type change struct {
	Call   int      `json:"call"`
	Set    []string `json:"set,omitempty"`
	TTL    int      `json:"ttl,omitempty"` // of the keys in Set, in seconds
	Delete []string `json:"delete,omitempty"`
	Files  []string `json:"files,omitempty"`
	Erase  bool     `json:"erase,omitempty"` // erase the secret first
	Fail   bool     `json:"fail,omitempty"`  // fail after making the changes
}

// The script and the checker treat these keys specially.
const (
	secretKey     = "secret"   // the only key that is erased
	itemPrefix    = "item "    // keys that the migrations convert
	bookingPrefix = "booking " // followed by a seat, " by " and a call
)

// modelCall converts c to a model.Call for the kernel. The call's request ID tells the checker what the commit is meant to do.
func (c change) modelCall() model.Call {
	what := "call"
	if c.Erase {
		what = "erase"
	}
	return model.Call{Object: object, Method: "POST", RequestID: requestID(what, c.Call), Type: "application/json", Body: text(c)}
}

func requestID(what string, number int) string { return fmt.Sprint(what, " ", number) }

// release is one of the scripts that can be deployed. Releases differ only in their migrations.
type release struct {
	migrations []string
	text       []byte
	compiled   *luahost.Program
}

// releases returns all releases, oldest first. Deploying an earlier release simulates undoing a deployment.
var releases = sync.OnceValue(func() (all []release) {
	for _, migrations := range [][]string{nil, {"first"}, {"first", "second"}} {
		list := strings.Trim(string(text(append([]string{}, migrations...))), "[]")
		source := []byte(script + "object.migrations = {" + list + "}\n")
		compiled, err := luahost.Compile(source)
		if err != nil {
			panic(err)
		}
		all = append(all, release{migrations, source, compiled})
	}
	return all
})

// releaseOf returns the release with the given hash, or the first release if there is no hash yet.
func releaseOf(hash string) release {
	return releases()[max(0, slices.IndexFunc(releases(), func(r release) bool { return storage.Hash(r.text) == hash }))]
}

// program is a release that is in service on one station. It stands in for sources.Script.
type program struct {
	release
	policy atomic.Pointer[history.Policy] // nil until the script has been loaded
}

func (p *program) NewVM(yield func()) (kernel.VM, error) {
	vm, err := p.compiled.NewVM(luahost.DefaultLimits(), yield)
	if err != nil {
		return nil, err
	}
	policy, err := vm.History()
	p.policy.Store(policy)
	return vm, err
}

func (p *program) History() *history.Policy { return p.policy.Load() }
func (p *program) MayMigrate() bool         { return len(p.migrations) > 0 }
func (*program) HasSchedules() bool         { return false }
func (*program) Recorded() bool             { return true }
