package forward

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/features/forward/forwardapi"
)

// port is an argument of the command.
type port struct {
	local  int // zero for any
	target forwardapi.Target
}

// parsePort parses [LOCALPORT:]SERVICE[.SLOT]:PORT.
func parsePort(arg string) (port, error) {
	first, rest, _ := strings.Cut(arg, ":")
	if !strings.Contains(rest, ":") {
		target, err := forwardapi.ParseTarget(arg)
		return port{int(target.Port), target}, err
	}
	local, err := strconv.ParseUint(first, 10, 16)
	if err != nil {
		return port{}, fmt.Errorf("%q must begin with a local port up to 65535, as in 15432:db:5432. The address is always that of loopback", arg)
	}
	target, err := forwardapi.ParseTarget(rest)
	return port{int(local), target}, err
}

// probeTimeout limits the test whether a local port is in use. Windows takes seconds to report a refusal.
const probeTimeout = 100 * time.Millisecond

// listen opens a port on all loopback addresses, so that clients of localhost cannot reach another program.
func listen(number int) ([]*net.TCPListener, error) {
	var all []*net.TCPListener
	for _, ip := range loopbacks() {
		l, err := listenAlone(&net.TCPAddr{IP: ip, Port: number})
		if err != nil {
			for _, l := range all {
				l.Close()
			}
			return nil, err
		}
		all, number = append(all, l), l.Addr().(*net.TCPAddr).Port
	}
	return all, nil
}

// listenAlone fails if something responds at addr. Listening would succeed beside a published port, and on macOS and Windows beside a
// server on all addresses. A local database and that of the cluster could then be confused.
func listenAlone(addr *net.TCPAddr) (*net.TCPListener, error) {
	if conn, err := net.DialTimeout("tcp", addr.String(), probeTimeout); err == nil {
		conn.Close()
		return nil, fmt.Errorf("%s is already in use", addr)
	}
	return net.ListenTCP("tcp", addr)
}

// loopbacks returns 127.0.0.1, and ::1 if the machine has it.
func loopbacks() []net.IP {
	all := []net.IP{net.IPv4(127, 0, 0, 1)}
	if l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv6loopback}); err == nil {
		l.Close()
		all = append(all, net.IPv6loopback)
	}
	return all
}
