package observe

import (
	"fmt"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

// attachment is a container's interface.
type attachment = overlay.Attachment

// path adds the last steps, from this node's kernel to a container.
func (t *tracer) path(who string, p overlay.Path, e protocol.Endpoint, known bool) {
	switch p.Place {
	case overlay.PlaceHere:
		t.localHop(who, p)
	case overlay.PlaceNode:
		t.remoteHop(who, p, e, known)
	case overlay.PlaceSelf:
		t.ok("endpoint", "%s is this node itself", who)
		t.trace.Reaches = true
	case overlay.PlaceNowhere:
		advice := "docker service ps of its service shows whether it is running; a second address needs the label mesh.ranges"
		if known {
			advice = "meshctl net check shows the differences; this node's log has the reason"
		}
		t.broken("endpoint", advice, "%s: no node has this address (packets are dropped: no-endpoint)", who)
	}
}

func (t *tracer) localHop(who string, p overlay.Path) {
	if p.Device == "" || !p.Guarded {
		t.broken("endpoint", "meshctl net check shows the differences", "%s should be on this node, but its interface is missing", who)
		return
	}
	t.ok("endpoint", "%s is on this node, interface %s", who, p.Device)
	t.trace.Reaches = true
}

func (t *tracer) remoteHop(who string, p overlay.Path, e protocol.Endpoint, known bool) {
	node := t.view.node(e.NodeID)
	name := p.Node.String()
	if known {
		name = fmt.Sprintf("node %s at %s", nodeName(node), p.Node)
	}
	t.ok("endpoint", "%s is on %s", who, name)
	link := t.linkOf(p)
	switch {
	case known && node.Down && !node.Responds:
		t.broken("tunnel", "docker node ls shows its state; new connections go to other nodes", "%s is down", name)
	case known && node.DataAddr != p.Node:
		t.broken("tunnel", "meshctl net check shows the differences", "the kernel sends to %s, but the node's address is %s", p.Node, node.DataAddr)
	case !p.Peer:
		t.broken("tunnel", "meshctl net check shows the differences", "%s is not a known peer: its responses are dropped (unknown-peer)", name)
	case !p.Tunnel && !p.Encrypted:
		t.broken("tunnel", "meshd restores it within seconds; if not, this node's log has the reason", "the tunnel device mesh-vx0 is missing or down")
	case p.Encrypted && !p.Sealed:
		t.broken("encryption", "the log of its meshd has the reason",
			"%s has not sent a WireGuard key yet, and these packets are never sent unencrypted (dropped: not-encrypted)", name)
	case p.NoWay != "":
		t.broken("tunnel", "ip route get "+p.Node.String(), "this machine has no route to %s: %s", name, p.NoWay)
	case link.State == report.LinkBroken && !p.Direct:
		t.broken("tunnel", link.Advice, "%s", link.Fault)
	case link.State == report.LinkBroken:
		t.unseen("tunnel", "packets that cannot be sent directly may be lost: %s", link.Fault)
		t.tunnel(name, p)
	default:
		t.tunnel(name, p)
	}
}

// linkOf returns what the node's probes have found on a path, or the zero Peer.
func (t *tracer) linkOf(p overlay.Path) report.Peer {
	for _, link := range t.o.Links() {
		if link.Addr == p.Node && (link.Path == "encrypted") == p.Encrypted {
			return link
		}
	}
	return report.Peer{}
}

func (t *tracer) tunnel(name string, p overlay.Path) {
	via := ""
	if p.Way.Gateway.IsValid() {
		via = " through " + p.Way.Gateway.String()
	}
	if p.Direct {
		t.ok("direct", "to %s on device %s, without the tunnel", name, p.Way.Device)
		t.trace.Reaches = true
		return
	}
	what := "tunnel"
	if p.Encrypted {
		what = "encryption"
	}
	t.ok(what, "to %s on device %s%s, from %s", name, p.Way.Device, via, p.Way.Source)
	if need := p.MTU + p.Overhead; p.Way.MTU > 0 && p.Way.MTU < need {
		t.broken("mtu", fmt.Sprintf("raise the MTU of the route to %s to %d", p.Node, need),
			"packets of up to %d bytes plus %d of the %s exceed the route's MTU of %d: large transfers stall", p.MTU, p.Overhead, what, p.Way.MTU)
		return
	}
	t.ok("mtu", "%d bytes for containers plus %d of the %s fit the route's MTU of %d", p.MTU, p.Overhead, what, p.Way.MTU)
	t.trace.Reaches = true
}
