package pluginhost

import "syscall"

// endWithParent makes Linux kill a plugin when the thread that started it exits. Go only ends threads that a goroutine
// was locked to, and the station's kernel locks none, so this happens when the kernel exits. It also covers a frozen
// plugin, which cannot read its lifeline.
func endWithParent(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
