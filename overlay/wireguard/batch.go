package wireguard

import (
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"
)

// batching is a TUN device whose Read also returns the packets that wait behind the first one. wireguard-go sends those of a Read with one
// system call. But the kernel hands over large packets whole only for TCP, and splits those of the tunnel.
type batching struct{ tun.Device }

// maxBatch leaves most of wireguard-go's 128 buffers for a last packet, which may be a large one that Read must split.
const maxBatch = 32

// Read implements tun.Device.
func (b batching) Read(bufs [][]byte, sizes []int, offset int) (n int, err error) {
	for more := true; more; more = err == nil && n < min(maxBatch, len(bufs)) && b.isReadable() {
		var read int
		read, err = b.Device.Read(bufs[n:], sizes[n:], offset)
		n += read
	}
	return n, err
}

func (b batching) isReadable() bool {
	ready := 0
	if raw, err := b.File().SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { ready, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) })
	}
	return ready > 0
}
