package conditions

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// sampleLimits finds the limits of the daemon that have taken effect. It must follow sampleTables.
func (m *monitor) sampleLimits() {
	all := m.Kernel.Limits()
	if slices.ContainsFunc(m.found, func(c store.Condition) bool { return c.Type == store.TableNoMemory }) { // both have the same counter
		all = slices.DeleteFunc(all, func(s overlimit.Status) bool { return s.Limit == overlimit.SourcePorts })
	}
	m.addLimits(all)
}

// addLimits adds a condition for each limit that is a problem.
func (m *monitor) addLimits(all []overlimit.Status) {
	for _, s := range all {
		if s.Problem {
			m.add(store.Condition{Type: store.LimitReached, Name: s.Limit, Total: int64(s.Value), Error: m.affected(s.Event)})
		}
	}
}

// hadLimits returns the limits of the proxy, or those of the daemon, that the previous look has found.
func (m *monitor) hadLimits(ofProxy bool) []store.Condition {
	return slices.DeleteFunc(m.had(store.LimitReached), func(c store.Condition) bool { return overlimit.OfProxy(c.Name) != ofProxy })
}

// affected names the service and the client of an event.
func (m *monitor) affected(e overlimit.Event) string {
	view := m.Dataplane.View()
	var names []string
	if e.Service != "" {
		names = append(names, "service "+serviceName(view, e.Service))
	}
	if e.Client.IsValid() {
		names = append(names, "client "+clientName(view, e.Client))
	}
	return strings.Join(names, ", ")
}

// serviceName returns the name of a service, given its ID or its name.
func serviceName(v agent.View, service string) string {
	for name, id := range serviceIDs(v) {
		if id == service {
			return name
		}
	}
	return service
}

// clientName returns the name of the container that has an address, or else the address.
func clientName(v agent.View, client netip.Addr) string {
	for _, n := range v.Networks {
		if i := slices.IndexFunc(n.Endpoints, func(e protocol.Endpoint) bool { return slices.Contains(e.Addrs, client) }); i >= 0 {
			return cmp.Or(n.Endpoints[i].Name, client.String())
		}
	}
	return client.String()
}
