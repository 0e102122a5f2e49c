package pluginhost

import "syscall"

// endWithParent makes Linux kill a plugin when the thread that started the plugin exits. Go terminates a thread only if a goroutine
// was locked to it. The station's kernel locks no threads, so the signal is sent only when the kernel exits. The signal also kills
// a frozen plugin, which cannot read its lifeline.
func endWithParent(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
