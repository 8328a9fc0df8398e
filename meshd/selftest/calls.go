package selftest

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/doctor/portcheck"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/protocol"
)

const (
	// maxCallers is the maximum number of nodes that are asked, one after another, to run the test.
	maxCallers = 3
	// maxDevices is the maximum number of further devices that are tested. Managers limit the calls of each node.
	maxDevices = 3
)

// caller is another node that connects to ports of this one.
type caller struct {
	name string
	// call has the results of portcheck.AskManager.
	call func(ctx context.Context, at netip.AddrPort) (doctor.CallResult, error)
}

// callers returns some nodes that can test whether a port of this node sends word.
func (e *Examiner) callers(n *node.Node, word string) (out []caller) {
	nodes, dead := slices.Clone(e.cfg.Dataplane.View().Nodes), e.cfg.Dataplane.Masked()
	m := n.Record()
	managers := map[string]string{}
	for _, p := range m.Managers {
		managers[p.NodeID] = p.Addr
	}
	nodes = slices.DeleteFunc(nodes, func(p protocol.Node) bool {
		return p.ID == m.NodeID || p.Down || dead[p.ID] || n.Manager == nil && managers[p.ID] == ""
	})
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	for _, p := range nodes[:min(maxCallers, len(nodes))] {
		out = append(out, caller{p.Hostname, func(ctx context.Context, at netip.AddrPort) (doctor.CallResult, error) {
			switch {
			case n.Manager != nil:
				return portcheck.AskNode(ctx, n.Manager.Nodes(), p.ID, at, word)
			case at.Addr() == m.DataAddr:
				return portcheck.AskManager(ctx, n.Client, managers[p.ID], at.Port(), word)
			}
			return portcheck.AskManagerAt(ctx, n.Client, managers[p.ID], at, word)
		}})
	}
	return out
}

// checkFromPeer has another node connect to a published port of this node. It returns nil if no node could run the test.
func (e *Examiner) checkFromPeer(ctx context.Context, callers []caller, at netip.AddrPort) []doctor.PortCall {
	for _, c := range callers {
		result, err := c.call(ctx, at)
		if err == nil {
			return []doctor.PortCall{{By: c.name, CallResult: result}}
		}
		e.log.Debug("node cannot test a published port", "node", c.name, "error", err)
	}
	return nil
}

// otherDevices returns an untested call for each device on which a port is published, except for the one with the address tested.
// only are the addresses that the port is published on, or nil for all.
func otherDevices(port uint16, only []netip.Addr, tested netip.Addr) (out []doctor.DeviceCall) {
	all, _ := machine.Interfaces() // on error, only the node's own address is tested
	for _, d := range all {
		i := slices.IndexFunc(d.Addrs, func(a netip.Addr) bool { return a.IsGlobalUnicast() && (only == nil || slices.Contains(only, a)) })
		if i >= 0 && !slices.Contains(d.Addrs, tested) {
			out = append(out, doctor.DeviceCall{Device: d.Name, At: netip.AddrPortFrom(d.Addrs[i], port)})
		}
	}
	return out
}

// checkDevices has another node make some of the calls. That node may have no way to a device, so it also connects to an ordinary socket
// there, and a call counts as tested only if one of both answers.
func (e *Examiner) checkDevices(ctx context.Context, by caller, calls []doctor.DeviceCall, word string) {
	port, err := trialPort(e.cfg.Dataplane.Snapshot().Desired.IPVS)
	if err != nil {
		return
	}
	var all sync.WaitGroup
	for i := range calls[:min(len(calls), maxDevices)] {
		all.Go(func() {
			c := &calls[i]
			plain := netip.AddrPortFrom(c.At.Addr(), port)
			l, err := net.Listen("tcp", plain.String())
			if err != nil {
				return
			}
			defer l.Close()
			all.Go(func() { doctor.SendWord(l, word) })
			reached := make(chan bool)
			go func() {
				result, err := by.call(ctx, plain)
				reached <- err == nil && result.Error == ""
			}()
			result, err := by.call(ctx, c.At)
			if (<-reached || result.Error == "") && err == nil {
				c.PortCall = doctor.PortCall{By: by.name, CallResult: result}
			}
		})
	}
	all.Wait()
}
