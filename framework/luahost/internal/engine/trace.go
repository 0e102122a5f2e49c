package engine

import (
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

const (
	functionBytes = 64
	upvalueBytes  = 48
	userdataBytes = 64
	frameBytes    = int64(unsafe.Sizeof(frameInside{}))
	threadBytes   = int64(unsafe.Sizeof(threadInside{})) + 512 // its registry, its block of numbers
	shortText     = 32                                         // up to which length a text is counted wherever it stands
)

// tracing counts the bytes that a VM's values take: everything that can be reached from its roots,
// each thing once. What all VMs share costs none of them anything.
type tracing struct {
	vm     *VM
	bytes  int64
	stop   int64 // count no further than this
	seen   map[uint64]struct{}
	todo   []lua.LValue        // tables, functions and threads that were found and not yet walked
	recent [256]unsafe.Pointer // boxes of short texts seen of late
}

// trace gives the bytes that the VM's live values take, or something above stop where they are more.
func (vm *VM) trace(stop int64) int64 {
	t := tracing{vm: vm, stop: stop, seen: map[uint64]struct{}{}}
	t.value(vm.Globals)
	t.value(vm.State)
	t.value(vm.State.G.CurrentThread)
	t.values(vm.Kept)
	for len(t.todo) > 0 && t.bytes <= stop {
		v := t.todo[len(t.todo)-1]
		t.todo = t.todo[:len(t.todo)-1]
		switch v := v.(type) {
		case *lua.LTable:
			t.table(v)
		case *lua.LFunction:
			t.function(v)
		case *lua.LState:
			t.thread(v)
		}
	}
	return t.bytes
}

// first reports whether a key is seen for the first time.
func (t *tracing) first(key uint64) bool {
	n := len(t.seen)
	t.seen[key] = struct{}{}
	return len(t.seen) > n
}

// value counts what v takes beside the LValue itself.
func (t *tracing) value(v lua.LValue) {
	at := uint64(uintptr(word(&v)))
	if at == 0 { // no value, or a table that was never made
		return
	}
	switch held := v.(type) {
	case lua.LNumber:
		// The library makes numbers in blocks of 32, 256 bytes, and one that is kept keeps its block.
		// A block counts half, since numbers that others made share theirs with anything.
		if t.first(at>>8 | 1<<63) {
			t.bytes += 128
		}
	case lua.LString:
		t.text(word(&v), string(held))
	case *lua.LFunction:
		if (!held.IsG || len(held.Upvalues) > 0) && t.first(at) { // a library's functions have none
			t.todo = append(t.todo, v)
		}
	case *lua.LTable, *lua.LState:
		if t.first(at) {
			t.todo = append(t.todo, v)
		}
	case *lua.LUserData:
		if v != luavalue.Null && t.first(at) {
			t.bytes += userdataBytes
			switch inner := held.Value.(type) {
			case lua.LValue:
				t.value(inner)
			case interface{ Size() int }:
				t.bytes += int64(inner.Size())
			}
		}
	}
}

func (t *tracing) text(box unsafe.Pointer, s string) {
	n := boxBytes + int64(len(s)+15)&^15
	if len(s) > shortText {
		// The length as well: a long string may begin where a short one does.
		if t.first(uint64(uintptr(unsafe.Pointer(unsafe.StringData(s))))<<16 ^ uint64(len(s)) | 1<<62) {
			t.bytes += n
		}
	} else if recent := &t.recent[uintptr(box)>>4&255]; *recent != box {
		*recent = box
		t.bytes += n
	}
}

func (t *tracing) values(vs []lua.LValue) {
	for _, v := range vs {
		if v == nil || v == lua.LNil {
			continue
		}
		if t.value(v); t.bytes > t.stop {
			return
		}
	}
}

func (t *tracing) table(table *lua.LTable) {
	in := insideTable(table)
	t.bytes += TableBytes + int64(cap(in.Array)+cap(in.Keys))*16
	if n := int64(len(in.Keys)); n > 0 { // two Go maps, which keep their size when keys are deleted
		t.bytes += max(560, 85*n)
	}
	if t.bytes > t.stop {
		return
	}
	t.values(in.Array)
	t.values(in.Keys)
	for _, v := range in.Strdict {
		t.value(v)
	}
	for _, v := range in.Dict {
		t.value(v)
	}
	if m, ok := in.Metatable.(*lua.LTable); ok && !t.vm.env.shared[m] {
		t.value(m)
	}
}

func (t *tracing) function(fn *lua.LFunction) {
	t.bytes += functionBytes + int64(cap(fn.Upvalues))*8
	for _, uv := range fn.Upvalues {
		// One that is closed still holds on to the stack that it was part of, and to its neighbour there.
		for in := (*upvalueInside)(unsafe.Pointer(uv)); in != nil && t.first(uint64(uintptr(unsafe.Pointer(in)))); in = in.Next {
			t.bytes += upvalueBytes
			t.value(in.Value)
			if in.Reg != nil {
				t.value(in.Reg.thread())
			}
		}
	}
}

func (t *tracing) thread(L *lua.LState) {
	in := inside(L)
	frames := in.frames().Array
	t.bytes += threadBytes + int64(len(frames))*frameBytes + int64(len(in.Reg.Array))*16
	t.values(in.Reg.Array)
	for i := range frames { // also those above the top, which nothing clears
		if frames[i].Fn != nil {
			t.value(frames[i].Fn)
		}
	}
	for uv := in.Uvcache; uv != nil && t.first(uint64(uintptr(unsafe.Pointer(uv)))); uv = uv.Next {
		t.bytes += upvalueBytes
	}
	if in.Parent != nil {
		t.value(in.Parent)
	}
}
