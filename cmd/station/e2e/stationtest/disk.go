package stationtest

import "syscall"

// HasRoomForBackups reports whether a test can rely on scheduled backups to a folder. A station skips a backup that would leave less
// than 10% of the disk free, and other tests write to the same disk.
func HasRoomForBackups(folder string) bool {
	var disk syscall.Statfs_t
	return syscall.Statfs(folder, &disk) != nil || disk.Bavail > disk.Blocks/100*12 // the test itself reports an unusable folder
}
