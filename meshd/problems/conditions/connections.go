package conditions

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/attempts"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxPorts is the number of ports of a virtual IP on which a client can fail before it counts as a scanner.
const maxPorts = 5

// sampleConnections judges published ports and virtual IPs.
func (m *monitor) sampleConnections() {
	view := m.Dataplane.View()
	if all, err := m.Kernel.Traffic(); err == nil && len(view.Nodes) > 0 {
		before, ids := m.balanced, serviceIDs(view)
		answered, responses := m.answered, m.Responses.Attempts()
		m.balanced, m.answered = ways{}, ways{}
		for _, t := range all {
			key := wayKey{ids[t.Name], describeKey(t.Key)}
			if w := answered[key]; key.service != "" && (w != nil || responses[t.Key].Failed > 0) {
				m.answered[key] = cmp.Or(w, &way{})
				m.answered[key].addResponses(key, t, responses[t.Key])
			}
			if w := before[key]; key.service != "" && (w != nil || len(t.Outcomes) > 0 || t.Unserved > 0) {
				m.balanced[key] = cmp.Or(w, &way{})
				m.balanced[key].addConnections(key, t)
			}
		}
	}
	m.add(m.balanced.conditions()...)
	m.add(m.answered.conditions()...)
}

// addResponses judges the status lines that the load balancer has counted.
func (w *way) addResponses(key wayKey, t *ebpf.Traffic, added attempts.Counts) {
	w.patient = true // a proxy of the user's own responds with errors whenever a task behind it restarts
	w.update(store.RouteFails, routing.Traffic{Service: key.service, Route: key.name, Counts: w.previous.Plus(added), Tasks: servingIn(t)})
}

// servingIn identifies some tasks that get new connections.
func servingIn(t *ebpf.Traffic) (tasks []string) {
	for _, b := range t.Backends {
		if !b.Draining && !b.Away && len(tasks) < routing.NamedTasks {
			tasks = append(tasks, b.Addr.String())
		}
	}
	return tasks
}

func (w *way) addConnections(key wayKey, t *ebpf.Traffic) {
	results := [...]attempts.Result{ebpf.Refused: attempts.Refused, ebpf.Reset: attempts.Broken, ebpf.Silent: attempts.Silent}
	failedAt := map[netip.Addr][]uint16{}
	for _, o := range t.Outcomes {
		if ports := failedAt[o.Client]; o.Ending != ebpf.Served && len(ports) <= maxPorts && !slices.Contains(ports, o.Port) {
			failedAt[o.Client], w.port, w.ipv6 = append(ports, o.Port), o.Port, t.Key.VIP.Is6()
		}
	}
	for _, o := range t.Outcomes {
		if len(failedAt[o.Client]) <= maxPorts {
			w.connections.Add(o.Client, results[o.Ending], 1)
		}
	}
	w.connections.Add(netip.Addr{}, attempts.Succeeded, int64(t.Served))
	now := routing.Traffic{Service: key.service, Route: key.name, Counts: w.connections.Read(), Unserved: w.previous.Unserved}
	if !t.LocalOnly && !t.Hold { // these have no backend on purpose
		now.Unserved += int64(t.Unserved)
	}
	now.Tasks = servingIn(t)
	w.update(store.ConnectionsFail, now)
}

func serviceIDs(v agent.View) map[string]string {
	ids := map[string]string{}
	for _, t := range v.Tasks {
		ids[t.ServiceName] = t.Task.ServiceID
	}
	for _, n := range v.Networks {
		for _, s := range n.Services {
			ids[s.Name] = s.ID
		}
	}
	return ids
}

// The names of the load balancer's ways begin with these, and those of the proxy do not.
const ofVIP, ofPort = "its virtual IP ", "its published port "

func isBalanced(c store.Condition) bool {
	return strings.HasPrefix(c.Name, ofVIP) || strings.HasPrefix(c.Name, ofPort)
}

func describeKey(k ipvs.Key) string {
	if !k.Published() {
		return ofVIP + k.VIP.String()
	}
	text := fmt.Sprint(ofPort, k.Port)
	if k.Protocol == ipvs.UDP {
		text += "/udp"
	}
	if k.VIP.IsValid() {
		text += " at " + k.VIP.String()
	}
	return text
}
