package link

import (
	"testing"

	"github.com/meshd/meshd/test/support/need"
)

// withNetlink calls f with a connection to a new network namespace. It skips the test without root.
func withNetlink(t *testing.T, f func(*Netlink) error) error {
	t.Helper()
	need.Network(t)
	return InTemporaryNamespace(func() error {
		c, err := Open()
		if err != nil {
			return err
		}
		defer c.Close()
		return f(c)
	})
}
