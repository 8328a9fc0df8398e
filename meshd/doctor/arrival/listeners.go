package arrival

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
	"github.com/meshd/meshd/overlay/sockdiag"
)

const (
	// TaskPath, followed by a task's ID, returns its []report.Finding through the tunnel of its node.
	TaskPath = "/arrival/tasks/"
	// ListenCheck names the findings of Listeners.
	ListenCheck = "listening"
	// startTime is how long a program may take to open its first port.
	startTime = time.Minute
)

// engineResolver is where the Docker Engine has sockets in a container.
var engineResolver = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// AskTask returns the findings about a running task from its node.
func AskTask(ctx context.Context, c Cluster, t *store.Task) (out []report.Finding) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if err := tunnel.Get(ctx, c.Nodes(), t.NodeID, TaskPath+t.ID, &out); err != nil {
		return []report.Finding{{Check: ListenCheck, Level: report.Skipped, Says: "cannot see where the task listens: " + err.Error()}}
	}
	return out
}

// Listeners reports the ports at which visitors arrive, but the task does not listen. An unused published port is no problem if another
// one works: many programs open ports on demand, as FTP servers do.
func Listeners(name string, ports []plan.Arrival, l netns.Listening) (out []report.Finding) {
	var misplaced, unused, others, onlyIPv4 []string
	var works, routed bool
	byPort := map[string][]sockdiag.Socket{}
	for _, s := range l.Sockets {
		if s.Local.Addr() != engineResolver && (s.Local.Port() != routing.CallPort || !s.Local.Addr().IsLoopback()) {
			port := portName(s.Local.Port(), ipvs.Protocol(s.Protocol))
			if byPort[port] = append(byPort[port], s); s.Remote.Port() == 0 {
				others = append(others, port)
			}
		}
	}
	for _, p := range ports {
		switch port := portName(p.Port, p.Protocol); {
		case slices.ContainsFunc(byPort[port], func(s sockdiag.Socket) bool { return limit(s, p.Addr, l) == "" }):
			works = true
			if !p.Route && l.OnlyIPv4(uint8(p.Protocol), p.Port) {
				onlyIPv4 = append(onlyIPv4, port)
			}
		case l.OnlyTCP && p.Protocol == ipvs.UDP:
		case len(byPort[port]) > 0:
			misplaced = append(misplaced, port+" only on "+limit(byPort[port][0], p.Addr, l))
		default:
			unused, routed = append(unused, port), routed || p.Route
		}
	}
	if len(misplaced) > 0 {
		device := l.Names[l.Devices[ports[0].Addr]]
		out = append(out, report.Finding{
			Check: ListenCheck, Level: report.Problem,
			Says:   fmt.Sprintf("task %s listens for %s, but its visitors arrive on %s, at %s", name, some(misplaced), device, ports[0].Addr),
			Advice: "let the program listen on 0.0.0.0 and on all interfaces, or add the interface " + device + " to its settings",
		})
	}
	if len(onlyIPv4) > 0 && l.PublicIPv6 {
		out = append(out, report.Finding{
			Check: ListenCheck, Level: report.OK, Advice: "let the program listen on :: as well",
			Says: fmt.Sprintf("task %s listens for %s only over IPv4, so it refuses clients that use IPv6", name, some(onlyIPv4)),
		})
	}
	if len(unused) == 0 {
		return out
	}
	f := report.Finding{
		Check: ListenCheck, Level: report.Problem,
		Says:   fmt.Sprintf("task %s does not listen on %s, where its visitors arrive", name, some(unused)),
		Advice: "set the target of the published port, or mesh.http.port for a route, to the port that the program listens on",
	}
	if len(others) > 0 {
		f.Says += "; it listens on " + some(others)
	}
	if works && !routed || l.MayForward || len(others) == 0 && l.Age < startTime {
		f.Level, f.Advice = report.OK, "unless the program opens the port later or forwards its packets, "+f.Advice
	}
	return append(out, f)
}

// limit returns what a socket is bound to, or "" if it gets the packets for an IPv4 address.
func limit(s sockdiag.Socket, to netip.Addr, l netns.Listening) string {
	switch a := s.Local.Addr(); {
	case !a.IsUnspecified() && a != to:
		return a.String()
	case s.Device != 0 && s.Device != l.Devices[to]:
		return l.Names[s.Device]
	case s.OnlyIPv6:
		return "IPv6"
	}
	return ""
}

func portName(port uint16, protocol ipvs.Protocol) string {
	if protocol == ipvs.UDP {
		return fmt.Sprint(port, "/udp")
	}
	return fmt.Sprint(port, "/tcp")
}
