package node

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay/wireguard"
)

// A node keeps its address while a manager reaches it there. Otherwise it adopts the address that the manager sees, if it is reached at
// that one. If neither works, it is outbound-only.

const (
	// locatePoll is how often a node behind NAT asks for its public address.
	locatePoll = 10 * time.Second
	// callbackEvery is how often an outbound-only node tests whether its router forwards the control port by now.
	callbackEvery = 5 * time.Minute
	// maxMissed is the number of callbacks in a row that a running node must miss to become outbound-only, which changes all its paths.
	maxMissed = 3
)

// translates reports whether a manager sees the node at an address that the node neither has nor advertises. An address for the data
// path and one of a VPN, whose interface has no network card, are the user's choice wherever the managers are.
func (rec Record) translates(from netip.Addr) bool {
	chosen := rec.DataAddr != rec.AdvertiseAddr.Addr() || rec.AdvertiseDevice != "" && rec.Card == ""
	return !chosen && from.IsValid() && from != rec.DataAddr && !machine.Has(from)
}

// located returns the record after a manager's reply. That must have the result of a callback if the node's address is translated.
func (rec Record) located(r admission.LocateReply) Record {
	switch translated := rec.translates(r.From); {
	case !translated && rec.Adopted && r.From != rec.DataAddr && !r.From.IsLoopback(): // the machine is no longer behind NAT
		rec = rec.adopt(r.From)
	case !translated, r.AtOwn && !machine.Has(rec.DataAddr):
	case r.AtOwn:
		rec.NAT = protocol.NATSource
		return rec
	case r.AtSource:
		rec = rec.adopt(r.From)
	default:
		if rec.Adopted && machine.Has(rec.Behind) {
			rec = rec.adopt(rec.Behind)
		}
		rec.NAT = protocol.NATOutbound
		return rec
	}
	rec.NAT = protocol.NATNone
	if !machine.Has(rec.DataAddr) && rec.DataDevice == "" {
		rec.NAT = protocol.NATForwarded
	}
	return rec
}

// adopt returns the record with another address for control and data.
func (rec Record) adopt(a netip.Addr) Record {
	listen, own := rec.ListenAddr, rec.ownAddress()
	rec = rec.at(a, a)
	rec.ListenAddr, rec.Behind, rec.Adopted = listen, own, !machine.Has(a)
	rec.AdvertiseDevice, rec.DataDevice = "", ""
	ifs, _ := machine.Interfaces() // CurrentAddresses adds the devices after an error
	return rec.withDevices(ifs)
}

// Locate returns the record of a node that joins through a manager, with what that has found out. It also returns the address that the
// manager sees. The node must not run yet.
func Locate(ctx context.Context, rec Record, k *certs.Keeper, manager string) (Record, netip.Addr, error) {
	client := rpc.NewClient(k)
	defer client.Close()
	reply, err := admission.Locate(ctx, client, manager, admission.LocateRequest{})
	if err == nil && rec.translates(reply.From) {
		defer serveCallback(ctx, k, rec.ListenAddr)()
		reply, err = admission.Locate(ctx, client, manager, admission.LocateRequest{Callback: rec.AdvertiseAddr})
	}
	if err != nil {
		return rec, reply.From, fmt.Errorf("ask the manager for this node's address: %w", err)
	}
	return rec.located(reply), reply.From, nil
}

// serveCallback shows the node's certificate at the control port until stop is called. If another program has that port, no manager can
// call the node later either.
func serveCallback(ctx context.Context, k *certs.Keeper, addr string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	port := rpc.NewServer(rpc.Config{Keeper: k, Worker: true})
	var serving sync.WaitGroup
	if port.Listen(addr) == nil {
		serving.Go(func() { _ = port.Serve(ctx) }) // the callback then fails
	}
	return func() {
		cancel()
		serving.Wait()
		port.Close()
	}
}

// location is what a running node knows about its place behind NAT.
type location struct {
	// source is the address from which it has last called a manager, as the managers list it.
	source netip.Addr
	// next is the record with which the node must restart, or nil.
	next *Record
	// mapped has the admission.LocateReply.MappedPort of the last two epochs, by epoch modulo 2.
	mapped [2]admission.LocateReply
}

// keepLocated follows the node's public address. It returns ErrMoved if the node must advertise another one.
func (n *Node) keepLocated(ctx context.Context) error {
	var tested netip.Addr // the source address at the last callback
	var testedAt time.Time
	missed := 0
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.sourceChanged:
		case <-time.After(tick.Next(locatePoll)):
		}
		n.mu.Lock()
		rec, source := n.record, n.location.source
		n.mu.Unlock()
		if rec.NAT == protocol.NATNone && rec.DataDevice != "" && !rec.translates(source) {
			continue
		}
		reply, err := n.askLocation(ctx, admission.LocateRequest{})
		if err != nil {
			continue
		}
		n.noteMappedPort(reply)
		if rec.translates(reply.From) {
			if reply.From == tested && (rec.NAT != protocol.NATOutbound || time.Since(testedAt) < callbackEvery) {
				continue
			}
			reply, err = n.askLocation(ctx, admission.LocateRequest{Callback: rec.AdvertiseAddr})
			if err != nil || n.Manager != nil && !reply.AtOwn && !reply.AtSource { // a manager stays where raft has it
				continue
			}
		}
		next := rec.located(reply)
		missed++
		if next.NAT == protocol.NATOutbound && rec.NAT != next.NAT && missed < maxMissed {
			continue
		}
		tested, testedAt, missed = reply.From, time.Now(), 0
		if err := n.relocate(next); err != nil {
			return err
		}
	}
}

// askLocation asks the manager of the session. A manager asks the others.
func (n *Node) askLocation(ctx context.Context, r admission.LocateRequest) (reply admission.LocateReply, err error) {
	managers := n.others()
	if n.Manager == nil {
		managers = slices.DeleteFunc(managers, func(p swarm.Peer) bool { return p.Addr != n.Agent.Session() })
	}
	err = tryManagers(ctx, managers, func(addr string) (err error) {
		reply, err = admission.Locate(ctx, n.Client, addr, r)
		return err
	})
	return reply, err
}

// relocate applies the result of Record.located.
func (n *Node) relocate(next Record) error {
	rec := n.Record()
	switch {
	case !next.SameAddresses(rec):
		n.mu.Lock()
		n.location.next = &next
		n.mu.Unlock()
		return fmt.Errorf("%w: from %s to %s", ErrMoved, rec.DataAddr, next.DataAddr)
	case next.NAT != rec.NAT:
		n.log.Info("address translation changed", "nat", next.NAT)
		n.changeRecord(func(rec *Record) { rec.NAT = next.NAT })
		n.Agent.Announce()
	}
	return nil
}

// noteSource records the node's address as the managers list it.
func (n *Node) noteSource(own protocol.Node) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.location.source != own.Source {
		n.location.source = own.Source
		tick.Wake(n.sourceChanged)
	}
}

// noteMappedPort tells the other nodes which port the router uses, so that those behind other routers can try it.
func (n *Node) noteMappedPort(r admission.LocateReply) {
	keys, _ := n.cfg.Keys()
	if slices.ContainsFunc(keys, func(k wireguard.PublicKey) bool { return k.Epoch == r.Epoch && k.Port == r.MappedPort }) {
		r.MappedPort = 0
	}
	n.mu.Lock()
	slot := &n.location.mapped[r.Epoch%2]
	changed := n.record.NAT.Hidden() && slot.MappedPort != r.MappedPort
	*slot = r
	n.mu.Unlock()
	if changed {
		n.Agent.Announce()
	}
}

// mappedPort returns protocol.EncryptionKey.MappedPort for an epoch.
func (n *Node) mappedPort(epoch uint64) uint16 {
	n.mu.Lock()
	defer n.mu.Unlock()
	if r := n.location.mapped[epoch%2]; r.Epoch == epoch && n.record.NAT.Hidden() {
		return r.MappedPort
	}
	return 0
}
