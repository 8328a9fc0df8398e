package enginetest

import (
	"context"
	"net"
	"testing"
)

// Serve runs a server on a unix socket until the test ends. The test waits for run to return.
func Serve(t testing.TB, socket string, run func(context.Context, net.Listener) error) {
	t.Helper()
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("serve: %v", err)
		}
	})
}
