package child

import "syscall"

// EndWithParent makes Linux kill a process when the thread that started the process exits. Go terminates a thread only if a goroutine
// was locked to it. The station locks no threads, so the signal is sent only when the station exits. The signal also kills a frozen
// process.
func EndWithParent(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
