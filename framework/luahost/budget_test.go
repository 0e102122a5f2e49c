package luahost

import (
	"runtime"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// loadRetainer loads a script whose GET handler retains 12 MiB across calls and whose HEAD handler releases that memory.
func loadRetainer(t *testing.T, b *Budget) *VM {
	t.Helper()
	l := longTimeLimits()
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

// TestBudget checks that the budget limits the total memory of VMs, counts idle VMs, and is credited when a VM
// releases memory or is closed.
func TestBudget(t *testing.T) {
	b := NewBudget(28 << 20)
	defer b.Close()
	one, two, three := loadRetainer(t, b), loadRetainer(t, b), loadRetainer(t, b)
	for _, vm := range []*VM{one, two} {
		if err := call(t, vm, "GET"); err != nil {
			t.Fatal(err)
		}
		if n := vm.Size(); n < 12<<20 || n > 14<<20 {
			t.Errorf("got size %d, want about 12 MiB", n)
		}
	}
	if n := b.Used(); n < 22<<20 || n > 26<<20 {
		t.Errorf("two VMs use %d bytes of the budget, want about 24 MiB", n)
	}
	err := call(t, three, "GET")
	if err == nil || err.Kind != errs.Busy || err.Code != "station_memory" || err.RetryAfter == 0 || err.Line != 2 || !three.Spent() {
		t.Fatalf("got %+v, want station_memory", err)
	}
	if err := call(t, one, "PUT"); err != nil {
		t.Errorf("call that allocates nothing: %v", err)
	}
	three.Close()
	used := b.Used()
	if err := call(t, two, "HEAD"); err != nil {
		t.Fatal(err)
	}
	if n := b.Used(); n > used-11<<20 || two.Size() > 1<<20 {
		t.Errorf("budget use went from %d to %d (VM size %d), want about 12 MiB released", used, n, two.Size())
	}
	if err := call(t, loadRetainer(t, b), "GET"); err != nil {
		t.Errorf("call after memory was released: %v", err)
	}
	for _, vm := range []*VM{one, one, two} { // closing twice must credit the budget only once
		vm.Close()
	}
	if n := b.Used(); n < 10<<20 || n > 14<<20 {
		t.Errorf("the last VM uses %d bytes of the budget, want about 12 MiB", n)
	}
}

// TestSizeAfterLoad checks that memory retained by a script's top-level code is measured before the first call.
func TestSizeAfterLoad(t *testing.T) {
	if n := load(t, "kept = ('x'):rep(2 ^ 20)").Size(); n < 1<<20 || n > 1<<20+150<<10 {
		t.Errorf("got size %d, want about 1 MiB", n)
	}
}

// TestLoadExceedsBudget checks that an exhausted budget is reported as errs.Busy, not as a source error.
func TestLoadExceedsBudget(t *testing.T) {
	b := NewBudget(4 << 20)
	defer b.Close()
	p, err := Compile([]byte("kept = {} for i = 1, 12 do kept[i] = ('x'):rep(2 ^ 20) end"))
	if err != nil {
		t.Fatal(err)
	}
	l := longTimeLimits()
	l.Budget = b
	if _, err := p.NewVM(l, nil); !errs.Is(err, errs.Busy) || errs.From(err).Code != "station_memory" {
		t.Errorf("got %v, want station_memory", err)
	}
	if n := b.Used(); n != 0 {
		t.Errorf("a failed load uses %d bytes of the budget, want 0", n)
	}
}

// TestNoBudget checks that a VM without a budget is bound only by its own memory limit.
func TestNoBudget(t *testing.T) {
	vm := loadRetainer(t, nil)
	if err := call(t, vm, "GET"); err != nil {
		t.Fatal(err)
	}
	if err := call(t, vm, "GET"); err != nil {
		t.Fatal(err)
	}
	if err := call(t, vm, "GET"); err == nil || err.Code != "memory_limit" || !strings.Contains(err.Text(), "32 MiB") {
		t.Errorf("got %v, want memory_limit", err)
	}
}

// TestPrintEndsEarly checks that print stops building a message once the message exceeds the log message size limit.
func TestPrintEndsEarly(t *testing.T) {
	vm := load(t, "local s = ('x'):rep(2 ^ 20) function GET() print("+strings.Repeat("s, ", 99)+"s) end")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := call(t, vm, "GET"); err == nil || err.CodeOf() != "log_message_limit" {
		t.Errorf("got %v, want log_message_limit", err)
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 32<<20 {
		t.Errorf("print allocated %d bytes before it failed, want at most 32 MiB", n)
	}
}

// TestBudgetCountsWaitingCalls checks that a VM's memory is measured before the VM blocks, because many calls can wait at once.
func TestBudgetCountsWaitingCalls(t *testing.T) {
	b := NewBudget(28 << 20)
	defer b.Close()
	l := longTimeLimits()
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
		t.Errorf("got %d bytes in use during the wait, %v; want at least 2 MiB", used, err)
	}
}

// TestSizeOfUnchangedVM checks that skipping the measurement of an unchanged VM neither hides memory nor keeps charging for garbage.
func TestSizeOfUnchangedVM(t *testing.T) {
	for _, keep := range []string{"kept = s", "list[1] = s", "table.insert(list, s)", "setmetatable(list, {s})", "setfenv(GET, {s})"} {
		vm := loadWith(t, `local kept, list = nil, {}
			function GET() local t = {} for i = 1, 20 do t[i] = ("x"):rep(2 ^ 20) end end
			function PUT() local s = ("x"):rep(2 ^ 20) `+keep+` end`, longTimeLimits())
		if err := call(t, vm, "GET"); err != nil || !vm.Unchanged() || vm.Size() > 100<<10 {
			t.Errorf("got size %d and %v after a call that retains nothing", vm.Size(), err)
		}
		if err := call(t, vm, "PUT"); err != nil || vm.Size() < 1<<20 {
			t.Errorf("%s: got size %d and %v, want at least 1 MiB", keep, vm.Size(), err)
		}
	}
}
