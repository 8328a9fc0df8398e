package observe

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/dispatcher"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

// Report is the result of comparing the desired state with the actual state of one node.
type Report = report.Check

// Reports contains the reports of all nodes that answered.
type Reports = report.Checks

// Lags contains the changes that nodes have not acknowledged to one manager. A manager watches the nodes that have their
// session with it. All managers together watch all nodes.
type Lags struct {
	// Watched contains the IDs of the watched nodes.
	Watched []string
	Lags    []dispatcher.Lag
}

// Ejected is a task that gets no new connections because it failed.
type Ejected = report.Ejected

// Difference is one deviation from the desired state.
type Difference = report.Difference

// Kinds of differences that pass when a node has applied the newest changes.
const (
	// KindRevision means that the node's kernel does not hold a change yet.
	KindRevision = "revision"
	// KindAcknowledgement means that a manager does not know whether a node has a change.
	KindAcknowledgement = "acknowledgement"
)

// settleTime is how long a difference must last to be reported, since changes may be in progress.
const settleTime = 300 * time.Millisecond

// probeTime is the timeout for an answer of the resolver.
const probeTime = time.Second

// Check compares the desired state with the kernel's. If there are differences, it compares again and reports those that
// last.
func (o *Observer) Check(ctx context.Context) (Report, error) {
	report, err := o.compare(ctx)
	if err != nil || len(report.Differences) == 0 {
		return report, err
	}
	if !tick.Sleep(ctx, settleTime) {
		return report, ctx.Err()
	}
	again, err := o.compare(ctx)
	if err != nil {
		return report, err
	}
	again.Differences = slices.DeleteFunc(again.Differences, func(d Difference) bool {
		return !slices.ContainsFunc(report.Differences, func(old Difference) bool {
			return old.Part == d.Part && old.Kind == d.Kind && old.What == d.What
		})
	})
	return again, nil
}

func (o *Observer) compare(ctx context.Context) (Report, error) {
	v, err := o.desiredView()
	if err != nil {
		return Report{}, err
	}
	r := Report{
		Node: v.Self, DataPath: o.Kernel.DataPath(), Hostname: v.node(v.Self).Hostname, Networks: len(v.Networks), Tasks: len(v.Tasks),
		Differences: append(behind(v), o.unacknowledged(v)...),
	}
	r.Differences = append(r.Differences, missingInterfaces(v, o.Overlay.Attachments())...)
	r.Differences = append(r.Differences, tooSmallForIPv6(v, o.Overlay.TunnelLimit())...)
	r.Differences = append(r.Differences, o.overlapping(v)...)
	r.Differences = append(r.Differences, o.withoutHandshake(v)...)
	r.Differences = append(r.Differences, o.unenforced()...)
	fromOverlay, err := o.Overlay.Differences(v.Desired.Overlay)
	if err != nil {
		return r, fmt.Errorf("compare the overlay: %w", err)
	}
	for _, d := range fromOverlay {
		r.Differences = append(r.Differences, Difference{Part: "overlay", Kind: d.Kind, What: d.What, Want: d.Want, Have: d.Have})
	}
	fromBalancer, err := o.Reconciler.Differences(v.Desired.IPVS)
	if err != nil {
		return r, fmt.Errorf("compare the load balancer: %w", err)
	}
	for _, d := range fromBalancer {
		r.Differences = append(r.Differences, Difference{Part: "balancer", Kind: d.Kind, What: d.What, Want: d.Want, Have: d.Have})
	}
	for _, d := range o.Resolver.Differences(v.Desired.DNS) {
		r.Differences = append(r.Differences, Difference{Part: "resolver", Kind: "name", What: d.What, Want: d.Want, Have: d.Have})
	}
	taken, err := o.takenPorts(v)
	if err != nil {
		return r, err
	}
	r.Differences = append(r.Differences, taken...)
	for addr, err := range o.Resolver.Probe(ctx, probeTime) {
		r.Differences = append(r.Differences, Difference{Part: "resolver", Kind: "listener", What: "resolver at " + addr.String(), Want: "responds", Have: err.Error()})
	}
	r.UserChains, err = o.Kernel.UserChains()
	if err != nil {
		return r, fmt.Errorf("read DOCKER-USER: %w", err)
	}
	r.Ejected = o.ejected(v)
	slices.SortFunc(r.Differences, func(a, b Difference) int {
		return cmp.Or(strings.Compare(a.Part, b.Part), strings.Compare(a.Kind, b.Kind), strings.Compare(a.What, b.What))
	})
	return r, nil
}

// takenPorts returns the published ports that a process of the node also listens on.
func (o *Observer) takenPorts(v View) ([]Difference, error) {
	sockets, err := o.Kernel.Sockets()
	if err != nil {
		return nil, err
	}
	var out []Difference
	for _, c := range Clashes(v.Desired.IPVS, sockets) {
		out = append(out, Difference{Part: "node", Kind: "port", What: c.String(), Want: "used only by service " + c.Service, Have: c.Process + " listens on it"})
	}
	return out, nil
}

// overlapping returns the networks that overlap a route of the node. The node rejects their tasks.
func (o *Observer) overlapping(v View) []Difference {
	var out []Difference
	for _, n := range v.Networks {
		if err := o.Dataplane.Overlap(n); err != nil {
			out = append(out, Difference{Part: "node", Kind: "route", What: "network " + n.Name, Want: "no other route to its addresses", Have: err.Error()})
		}
	}
	return out
}

// withoutHandshake returns the nodes without a recent WireGuard handshake. Packets to them are dropped instead of sent unencrypted.
func (o *Observer) withoutHandshake(v View) []Difference {
	var out []Difference
	for _, p := range o.Overlay.EncryptedPeers() {
		if !p.Unreached(o.now()) {
			continue
		}
		have := "none, since it has not sent a matching key"
		switch {
		case p.Keyed && p.Handshake.IsZero():
			have = fmt.Sprintf("none yet, at %s", p.Endpoint)
		case p.Keyed:
			have = fmt.Sprintf("the last one %s ago, at %s", o.now().Sub(p.Handshake).Round(time.Second), p.Endpoint)
		}
		out = append(out, Difference{Part: "overlay", Kind: "encryption", What: "encrypted packets to node " + nodeName(v.node(p.ID)), Want: "a handshake every two minutes", Have: have})
	}
	return out
}

// ejected returns the tasks that get no new connections from this node.
func (o *Observer) ejected(v View) []Ejected {
	var out []Ejected
	for _, e := range o.Reconciler.Ejected() {
		n, _ := v.network(e.Key.VNI)
		task, _ := v.endpoint(e.Key.VNI, e.Addr)
		why := fmt.Sprintf("%s %d times in a row", e.Failure, e.Count)
		if e.Asked != 0 {
			why = fmt.Sprintf("port %d/%s %s", e.Asked, protocolName(e.Protocol), why)
		}
		out = append(out, Ejected{
			Service: e.Service, Network: n.Name, Task: task.Name, Addr: e.Addr,
			Why: why, Seconds: int(e.Until.Sub(o.now()).Seconds()) + 1,
		})
	}
	return out
}

// behind returns the networks with a revision that the kernel does not hold yet.
func behind(v View) []Difference {
	var out []Difference
	for _, n := range v.Networks {
		if held := v.Held[n.ID]; held < n.Revision {
			out = append(out, Difference{
				Part: "node", Kind: KindRevision, What: "network " + n.Name, Want: fmt.Sprintf("revision %d", n.Revision), Have: fmt.Sprintf("revision %d", held),
			})
		}
	}
	return out
}

// unacknowledged returns the changes that nodes have not acknowledged to this manager.
func (o *Observer) unacknowledged(v View) []Difference {
	var out []Difference
	for _, l := range o.Member().Lags {
		out = append(out, Difference{
			Part: "manager", Kind: KindAcknowledgement, What: fmt.Sprintf("network %s on %s", v.networkName(l.Network), nodeName(v.node(l.Node))),
			Want: fmt.Sprintf("revision %d", l.Revision), Have: fmt.Sprintf("revision %d, for %.1f s", l.Held, o.now().Sub(l.Since).Seconds()),
		})
	}
	return out
}

// minIPv6MTU is the smallest MTU that IPv6 allows, in bytes (RFC 8200, section 5).
const minIPv6MTU = 1280

// tooSmallForIPv6 returns a difference if the tunnel to other nodes is too small for IPv6.
func tooSmallForIPv6(v View, limit int) []Difference {
	six := slices.ContainsFunc(v.Networks, func(n protocol.Network) bool {
		return slices.ContainsFunc(n.Subnets, func(s protocol.Subnet) bool { return s.Prefix.Addr().Is6() })
	})
	if limit == 0 || limit >= minIPv6MTU || !six {
		return nil
	}
	return []Difference{{
		Part: "node", Kind: "mtu", What: "tunnel over IPv6 to other nodes", Want: fmt.Sprintf("%d bytes, the minimum for IPv6; needs an underlay MTU of %d", minIPv6MTU, minIPv6MTU+overheadIPv6),
		Have: fmt.Sprintf("%d bytes; longer IPv6 datagrams between nodes on different links are lost", limit),
	}}
}

// overheadIPv6 is the size in bytes that a tunnel over IPv6 adds to each packet.
const overheadIPv6 = 70

// missingInterfaces returns the addresses of this node's tasks that no container interface has.
func missingInterfaces(v View, attached []overlay.Attachment) []Difference {
	type place struct {
		vni  uint32
		addr netip.Addr
	}
	here := map[place]bool{}
	for _, a := range attached {
		for _, p := range a.Addrs {
			here[place{a.VNI, p.Addr()}] = true
		}
	}
	var out []Difference
	for _, n := range v.Networks {
		for _, e := range n.Endpoints {
			if e.NodeID != v.Self || e.State != protocol.EndpointServing {
				continue
			}
			for _, a := range e.Addrs {
				if !here[place{n.VNI, a}] {
					out = append(out, Difference{Part: "overlay", Kind: "attachment", What: fmt.Sprintf("%s at %s on network %s", e.Name, a, n.Name), Want: "an interface on this node", Have: "none"})
				}
			}
		}
	}
	return out
}
