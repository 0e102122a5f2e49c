package engine

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// These types mirror the layout of gopher-lua structs, because Protected and memory accounting need their unexported fields.
// The mirrors function verifies the layouts at startup, so an incompatible gopher-lua release fails every test.
type (
	threadLayout struct {
		G       *lua.Global
		Parent  *lua.LState
		Env     *lua.LTable
		Panic   func(*lua.LState)
		Dead    bool
		Options lua.Options

		Stop         int32
		Reg          *registryLayout
		Stack        any // a non-empty interface in gopher-lua; see word
		Alloc        *byte
		CurrentFrame *frameLayout
		Wrapped      bool
		Uvcache      *upvalueLayout
		HasErrorFunc bool
		MainLoop     func(*lua.LState, unsafe.Pointer)
		Ctx          context.Context
		CtxCancelFn  context.CancelFunc
	}

	// registryLayout is a thread's value stack.
	registryLayout struct {
		Array   []lua.LValue
		Top     int
		GrowBy  int
		MaxSize int
		Alloc   *byte
		Handler any // the owning thread; see word
	}

	// stackLayout is a thread's call stack.
	stackLayout struct {
		Array []frameLayout
		Sp    int
	}

	frameLayout struct {
		Idx        int
		Fn         *lua.LFunction
		Parent     *frameLayout
		Pc         int
		Base       int
		LocalBase  int
		ReturnBase int
		NArgs      int
		NRet       int
		TailCall   int
	}

	upvalueLayout struct {
		Next   *upvalueLayout
		Reg    *registryLayout
		Index  int
		Value  lua.LValue
		Closed bool
	}
)

func internals(L *lua.LState) *threadLayout { return (*threadLayout)(unsafe.Pointer(L)) }

// word returns the data pointer of an empty or non-empty interface. For an LValue that holds a number or string, the result
// points to the boxed value.
func word[T any](i *T) unsafe.Pointer { return (*[2]unsafe.Pointer)(unsafe.Pointer(i))[1] }

func (t *threadLayout) frames() *stackLayout { return (*stackLayout)(word(&t.Stack)) }

// thread returns the thread that owns the registry.
func (r *registryLayout) thread() *lua.LState { return (*lua.LState)(word(&r.Handler)) }

// register returns register n of the running function.
func (t *threadLayout) register(n int) lua.LValue { return t.Reg.Array[t.CurrentFrame.LocalBase+n] }

// setRegister stores the result of an instruction in register n.
func (t *threadLayout) setRegister(n int, v lua.LValue) {
	at := t.CurrentFrame.LocalBase + n
	t.Reg.Array[at] = v
	t.Reg.Top = max(t.Reg.Top, at+1)
}

// operand returns the register or constant that operand n refers to.
func (t *threadLayout) operand(n int) lua.LValue {
	if n&0x100 != 0 {
		return t.CurrentFrame.Fn.Proto.Constants[n&0xff]
	}
	return t.register(n)
}

var _ = func() struct{} {
	L := lua.NewState(lua.Options{SkipOpenLibs: true, CallStackSize: MaxCallDepth})
	defer L.Close()
	thread := reflect.ValueOf(L).Elem()
	mirrors(thread.Type(), reflect.TypeFor[threadLayout]())
	mirrors(thread.FieldByName("reg").Type().Elem(), reflect.TypeFor[registryLayout]())
	mirrors(thread.FieldByName("currentFrame").Type().Elem(), reflect.TypeFor[frameLayout]())
	mirrors(thread.FieldByName("stack").Elem().Type().Elem(), reflect.TypeFor[stackLayout]())
	mirrors(reflect.TypeFor[lua.Upvalue](), reflect.TypeFor[upvalueLayout]())
	mirrors(reflect.TypeFor[lua.LTable](), reflect.TypeFor[luavalue.TableLayout]())
	return struct{}{}
}()

// mirrors panics if the two struct types have different layouts.
func mirrors(theirs, ours reflect.Type) {
	differ := theirs.NumField() != ours.NumField()
	for i := 0; !differ && i < ours.NumField(); i++ {
		t, o := theirs.Field(i), ours.Field(i)
		differ = !strings.EqualFold(t.Name, o.Name) || t.Offset != o.Offset ||
			t.Type.Size() != o.Type.Size() || t.Type.Kind() != o.Type.Kind()
	}
	if differ {
		panic(fmt.Sprintf("engine: gopher-lua has changed: %s", theirs))
	}
}
