package luahost

import (
	"runtime"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// keeper keeps megabytes from call to call; its HEAD lets go of them.
func keeper(t *testing.T, b *Budget) *VM {
	t.Helper()
	l := spacious()
	l.Budget = b
	return loadWith(t, `local kept = {}
		function GET(request) for i = 1, 12 do kept[#kept + 1] = ("x"):rep(2 ^ 20) end return #kept end
		function HEAD() kept = {} for i = 1, 40 do local s = ("x"):rep(2 ^ 20) end end
		function PUT() return 1 end`, l)
}

func call(t *testing.T, vm *VM, method string) *errs.Error {
	t.Helper()
	_, err := vm.Call(t.Context(), newFake(), request(method))
	return errs.From(err)
}

// TestBudget: what VMs hold together is bounded, counted while they are warm,
// and free again when they let go of it or are closed.
func TestBudget(t *testing.T) {
	b := NewBudget(28 << 20)
	defer b.Close()
	one, two, three := keeper(t, b), keeper(t, b), keeper(t, b)
	for _, vm := range []*VM{one, two} {
		if err := call(t, vm, "GET"); err != nil {
			t.Fatal(err)
		}
		if n := vm.Size(); n < 12<<20 || n > 14<<20 {
			t.Errorf("a VM that keeps 12 MiB says %d", n)
		}
	}
	if n := b.Used(); n < 22<<20 || n > 26<<20 {
		t.Errorf("two VMs that keep 12 MiB each hold %d of the budget", n)
	}
	err := call(t, three, "GET")
	if err == nil || err.Kind != errs.Busy || err.Code != "station_memory" || err.RetryAfter == 0 || err.Line != 2 || !three.Spent() {
		t.Fatalf("got %+v, want station_memory", err)
	}
	if err := call(t, one, "PUT"); err != nil {
		t.Errorf("a call that needs nothing: %v", err)
	}
	three.Close()
	used := b.Used()
	if err := call(t, two, "HEAD"); err != nil {
		t.Fatal(err)
	}
	if n := b.Used(); n > used-11<<20 || two.Size() > 1<<20 {
		t.Errorf("%d of the budget were held, %d after a VM of %d had let go", used, n, two.Size())
	}
	if err := call(t, keeper(t, b), "GET"); err != nil {
		t.Errorf("there is room again: %v", err)
	}
	for _, vm := range []*VM{one, one, two} { // closing twice gives back once
		vm.Close()
	}
	if n := b.Used(); n < 10<<20 || n > 14<<20 {
		t.Errorf("one VM is left, and %d of the budget held", n)
	}
}

// TestSizeAfterTheLoad: what the top level keeps is known before the first call.
func TestSizeAfterTheLoad(t *testing.T) {
	if n := load(t, "kept = ('x'):rep(2 ^ 20)").Size(); n < 1<<20 || n > 1<<20+150<<10 {
		t.Errorf("a VM that keeps 1 MiB says %d", n)
	}
}

// TestLoadMeetsTheBudget: that others hold much is no error of a source.
func TestLoadMeetsTheBudget(t *testing.T) {
	b := NewBudget(4 << 20)
	defer b.Close()
	p, err := Compile([]byte("kept = {} for i = 1, 12 do kept[i] = ('x'):rep(2 ^ 20) end"))
	if err != nil {
		t.Fatal(err)
	}
	l := spacious()
	l.Budget = b
	if _, err := p.NewVM(l, nil); !errs.Is(err, errs.Busy) || errs.From(err).Code != "station_memory" {
		t.Errorf("got %v, want station_memory", err)
	}
	if n := b.Used(); n != 0 {
		t.Errorf("a VM that did not load holds %d", n)
	}
}

// TestNoBudget: a VM without one is bounded by itself alone.
func TestNoBudget(t *testing.T) {
	vm := keeper(t, nil)
	if err := call(t, vm, "GET"); err != nil {
		t.Fatal(err)
	}
	if err := call(t, vm, "GET"); err != nil {
		t.Fatal(err)
	}
	if err := call(t, vm, "GET"); err == nil || err.Code != "memory_limit" || !strings.Contains(err.Text(), "33554432 bytes") {
		t.Errorf("got %v, want memory_limit", err)
	}
}

// TestPrintEndsEarly: print builds no message that log will refuse.
func TestPrintEndsEarly(t *testing.T) {
	vm := load(t, "local s = ('x'):rep(2 ^ 20) function GET() print("+strings.Repeat("s, ", 99)+"s) end")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := call(t, vm, "GET"); err == nil || err.CodeOf() != "log_message_limit" {
		t.Errorf("got %v", err)
	}
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 32<<20 {
		t.Errorf("print made %d bytes before it was refused", after.TotalAlloc-before.TotalAlloc)
	}
}

// Many scripts may wait at once, so one that begins to wait is measured.
func TestBudgetKnowsWhatWaits(t *testing.T) {
	b := NewBudget(28 << 20)
	defer b.Close()
	l := spacious()
	l.Budget = b
	vm := loadWith(t, `function GET()
		local form = ("x"):rep(3 * 2 ^ 20)
		crypto.verify_password("p", "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA")
		return #form end`, l)
	r, used := request("GET"), int64(0)
	r.Wait = func(work func()) error {
		used = b.Used()
		work()
		return nil
	}
	if _, err := vm.Call(t.Context(), newFake(), r); err != nil || used < 2<<20 {
		t.Errorf("a script that waits with 3 MiB holds %d of the budget, %v", used, err)
	}
}
