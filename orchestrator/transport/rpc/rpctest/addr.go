package rpctest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"
)

// FreeAddr returns a TCP address of this machine (host:port) on which a test can listen, also
// repeatedly. Its IP address is a random loopback address: on 127.0.0.1, another process could
// take the port in the meantime, and so could the test's own attempts to connect to it.
func FreeAddr(t testing.TB) string {
	t.Helper()
	syscall.ForkLock.RLock() // a new child would keep the port until it runs its program
	defer syscall.ForkLock.RUnlock()
	l, err := net.Listen("tcp", fmt.Sprintf("127.%d.%d.%d:0", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254)))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}
