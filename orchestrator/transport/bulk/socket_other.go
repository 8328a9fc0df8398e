//go:build !linux

package bulk

import "net"

// sendStateOf returns false, because nodes run only on Linux.
func sendStateOf(net.Conn) (sendState, bool) { return sendState{}, false }
