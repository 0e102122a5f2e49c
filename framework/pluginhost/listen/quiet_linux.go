package listen

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// The byte of a TCP header that has the flags, and two of them.
const (
	flagsAt = 13
	syn     = 0x02
	ack     = 0x10
)

// onlyKnown is a program for the socket's filter, which drops the packets with which clients begin
// to connect and lets all others pass.
var onlyKnown = []unix.SockFilter{
	{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: flagsAt},
	{Code: unix.BPF_ALU | unix.BPF_AND | unix.BPF_K, K: syn | ack},
	{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: syn, Jt: 1},
	{Code: unix.BPF_RET | unix.BPF_K, K: 1<<32 - 1}, // all of the packet
	{Code: unix.BPF_RET | unix.BPF_K, K: 0},
}

// quiet lets no further client connect. Its system tries again after a second, and finds the next
// station or a closed port. Without this, who connects in the moment before a transport closes the
// socket loses a request that may have been sent.
func quiet(socket *os.File) error {
	raw, err := socket.SyscallConn() // Fd would have the transports wait for clients without end
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(onlyKnown)), Filter: &onlyKnown[0]})
	})
	return errors.Join(err, failed)
}
