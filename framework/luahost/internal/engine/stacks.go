package engine

import (
	"sync"

	lua "github.com/yuin/gopher-lua"
)

// stacks holds the value stack and the call stack of a VM's main thread. They take 32 kB and are empty between calls, so a VM borrows them
// for each call. This more than halves the size of an idle VM.
type stacks struct {
	values [stackValues]lua.LValue
	frames [MaxCallDepth]frameLayout
}

var stackPool = sync.Pool{New: func() any { return new(stacks) }}

// borrowStacks takes stacks from the pool, unless the VM still has those of its last call.
func (vm *VM) borrowStacks() {
	if vm.stacks != nil {
		return
	}
	in := internals(vm.State)
	vm.stacks = stackPool.Get().(*stacks)
	in.Reg.Array, in.frames().Array = vm.stacks.values[:], vm.stacks.frames[:]
}

// returnStacks clears the stacks, so that no value reaches another VM, and returns them to the pool. After a failure, the stacks may not be
// empty, and the VM keeps them.
func (vm *VM) returnStacks() {
	in := internals(vm.State)
	if vm.stacks == nil || vm.spent || in.Reg.Top > 0 || in.frames().Sp > 0 || in.Uvcache != nil {
		return
	}
	clear(vm.stacks.values[:])
	for i := 0; i < MaxCallDepth && vm.stacks.frames[i].Fn != nil; i++ { // frames are used from the bottom up
		vm.stacks.frames[i] = frameLayout{}
	}
	stackPool.Put(vm.stacks)
	vm.stacks, in.Reg.Array, in.frames().Array, in.CurrentFrame = nil, nil, nil, nil
}
