package engine

import "math"

// Constants exported for the memory accounting tests.
const (
	BoxBytes      = boxBytes
	FunctionBytes = functionBytes
	UpvalueBytes  = upvalueBytes
)

// Measure returns the size of the VM's live values in bytes.
func (vm *VM) Measure() int64 {
	bytes, _ := vm.trace(math.MaxInt64)
	return bytes
}

// Forget resets the charged bytes and postpones the next measurement.
func (vm *VM) Forget() { vm.mem.grown, vm.mem.live = 0, math.MaxInt64/8 }

// Charged returns the total bytes charged since Forget, and how much of that total comes from the fixed per-instruction charge.
func (vm *VM) Charged() (all, instructions int64) { return vm.mem.grown, vm.mem.counted * stepBytes }
