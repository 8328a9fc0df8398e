package certificatestest

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
)

var portsTried atomic.Int64

// FreeAddress returns an unused address on 127.0.0.1. Its port is below the ephemeral range, so the kernel does not give it to
// another socket before the caller listens.
func FreeAddress(t testing.TB) string {
	t.Helper()
	syscall.ForkLock.RLock() // a new child would keep the port until it runs its program
	defer syscall.ForkLock.RUnlock()
	const first, count, perProcess = 10000, 20000, 1009
	for range count {
		addr := fmt.Sprint("127.0.0.1:", first+(int64(os.Getpid())*perProcess+portsTried.Add(1))%count)
		if l, err := net.Listen("tcp", addr); err == nil {
			l.Close()
			return addr
		}
	}
	t.Fatal("no free port")
	return ""
}
