package observe

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// unseen adds a step that other software decides.
func (t *tracer) unseen(hop, format string, args ...any) {
	t.trace.Steps = append(t.trace.Steps, Step{Hop: hop, Says: fmt.Sprintf(format, args...), OK: true, Unseen: true})
}

// leaves ends a path that goes on outside of the swarm's networks.
func (t *tracer) leaves() {
	t.unseen("firewall", "not checked from here on: routes, firewalls, ports of docker run -p, and whether a server listens")
	t.trace.Reaches = true
}

// resolveByHosts looks a name up in the container's extra hosts, and reports whether it is there.
func (t *tracer) resolveByHosts(host string) (addrs []netip.Addr, found bool) {
	for _, line := range t.from.hosts {
		fields := strings.Fields(strings.ToLower(line))
		if len(fields) < 2 || !slices.Contains(fields[1:], strings.ToLower(host)) {
			continue
		}
		found = true
		if addr, err := netip.ParseAddr(fields[0]); err == nil {
			t.ok("name", "%s is %s in the container's /etc/hosts", host, addr)
			addrs = append(addrs, addr.Unmap())
		} else {
			t.unseen("name", "%s is %s, whose address the engine chooses: trace the address in the container's /etc/hosts", host, fields[0])
			t.leaves()
		}
	}
	return addrs, found
}
