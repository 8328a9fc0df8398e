package bulk

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// sendStateOf returns false unless c is an established TCP connection whose write deadline has not passed.
func sendStateOf(c net.Conn) (s sendState, ok bool) {
	socket, isTCP := c.(*net.TCPConn)
	if !isTCP {
		return s, false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return s, false
	}
	err = raw.Write(func(fd uintptr) bool {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.State == unix.BPF_TCP_ESTABLISHED {
			queued, err := unix.IoctlGetUint32(int(fd), unix.SIOCOUTQ)
			s, ok = sendState{int64(info.Bytes_acked), int64(queued), time.Duration(info.Min_rtt) * time.Microsecond}, err == nil
		}
		return true
	})
	return s, ok && err == nil
}
