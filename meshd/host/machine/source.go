package machine

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"time"
)

// resolveTimeout is the timeout for resolving a manager's name.
const resolveTimeout = 5 * time.Second

// SourceTowards returns this machine's source address for connections to the first manager that it has a route to. It sends no packet to
// the managers.
func SourceTowards(ctx context.Context, managers []string, defaultPort uint16) (netip.Addr, bool) {
	for _, m := range managers {
		host, port, err := SplitPort(m, defaultPort)
		if err != nil {
			continue
		}
		conn, err := (&net.Dialer{Timeout: resolveTimeout}).DialContext(ctx, "udp", net.JoinHostPort(host, strconv.Itoa(int(port))))
		if err != nil {
			continue
		}
		source, err := netip.ParseAddrPort(conn.LocalAddr().String())
		conn.Close()
		if err == nil && !source.Addr().IsLoopback() {
			return source.Addr().Unmap(), true
		}
	}
	return netip.Addr{}, false
}
