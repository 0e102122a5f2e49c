package listen

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// The offset of the flags byte in a TCP header, and two of the flags.
const (
	flagsAt = 13
	syn     = 0x02
	ack     = 0x10
)

// onlyKnown is a BPF socket filter that drops the SYN packets of new connections and accepts all other packets.
var onlyKnown = []unix.SockFilter{
	{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: flagsAt},
	{Code: unix.BPF_ALU | unix.BPF_AND | unix.BPF_K, K: syn | ack},
	{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: syn, Jt: 1},
	{Code: unix.BPF_RET | unix.BPF_K, K: 1<<32 - 1}, // accept the whole packet
	{Code: unix.BPF_RET | unix.BPF_K, K: 0},
}

// quiet stops new clients from connecting. A blocked client retransmits its SYN after a second, and then finds either a restarted
// station or a closed port. Without the filter, a client that connects just before the transport closes the socket would lose
// any request that it had already sent.
func quiet(socket *os.File) error {
	raw, err := socket.SyscallConn() // Fd would switch to blocking mode, and transports would hang in accept
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER,
			&unix.SockFprog{Len: uint16(len(onlyKnown)), Filter: &onlyKnown[0]})
	})
	return errors.Join(err, failed)
}
