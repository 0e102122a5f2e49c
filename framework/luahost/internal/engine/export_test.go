package engine

import "math"

// What the tests of the account look at.
const (
	BoxBytes      = boxBytes
	FunctionBytes = functionBytes
	UpvalueBytes  = upvalueBytes
)

// Measure gives what a walk finds.
func (vm *VM) Measure() int64 { return vm.trace(math.MaxInt64) }

// Forget makes the account empty, and keeps the VM from being measured soon.
func (vm *VM) Forget() { vm.mem.grown, vm.mem.live = 0, math.MaxInt64/8 }

// Charged gives what was charged since Forget, and what of it instructions were charged.
func (vm *VM) Charged() (all, instructions int64) { return vm.mem.grown, vm.mem.counted * stepBytes }
