//go:build !linux

package bulk

import "net"

// keepQueuesShort does nothing, because nodes run only on Linux.
func keepQueuesShort(net.Conn) {}
