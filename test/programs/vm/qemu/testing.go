package qemu

import (
	"context"
	"testing"
)

// StartForTest boots a machine that runs until the test ends. A warning of its kernel about the network or eBPF fails the test.
// Any goroutine may call it, so it does not end the test if the machine fails to start. It returns nil then.
func StartForTest(t testing.TB, c Config) *Machine {
	t.Helper()
	m, err := Start(context.WithoutCancel(t.Context()), c) // the test's other cleanups still need the machine
	if err != nil {
		t.Errorf("boot Linux %s: %v", c.Kernel, err)
		return nil
	}
	t.Cleanup(func() {
		console := m.Console()
		if err := m.Close(); err != nil {
			t.Error(err)
		} else if t.Failed() {
			t.Logf("Linux %s%s", c.Kernel, console)
		}
	})
	return m
}
