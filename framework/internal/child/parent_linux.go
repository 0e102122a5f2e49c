package child

import "syscall"

// EndWithParent configures a child process so that Linux kills it when the station exits, even if the child is frozen. Strictly speaking,
// Linux sends the signal when the thread that started the child exits. However, Go terminates a thread only if a goroutine was locked to
// it, and the station locks no threads.
func EndWithParent(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
