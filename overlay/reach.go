package overlay

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/probe"
)

// Arrival says which packets of a peer this node has accepted.
type Arrival = probe.Arrival

// Reach sends packets through the plain tunnel to the peers that use it, and returns when ctx ends what arrived from which peer.
// A peer responds while its Run runs. If nothing reaches it, its packets arrive only if it calls Reach at the same time.
// The packets have the source address of containers' tunnelled packets, and must pass the same check of the sender.
func (o *Overlay) Reach(ctx context.Context) (map[netip.Addr]Arrival, error) {
	s, host, err := o.refreshResponder()
	if err != nil {
		return nil, err
	}
	if host.tunnel == 0 {
		return nil, fmt.Errorf("the tunnel device %s for UDP port %d is missing or down", link.VXLANName, s.VXLANPort)
	}
	var peers []netip.Addr
	for _, p := range s.Peers {
		if !p.pair.Encrypts {
			peers = append(peers, p.Addr)
		}
	}
	if len(peers) == 0 {
		return nil, nil
	}
	return o.exchange(ctx, peers, false)
}

// ReachEncrypted is like Reach for WireGuard. The result has the peers with a session.
func (o *Overlay) ReachEncrypted(ctx context.Context) (map[netip.Addr]Arrival, error) {
	if _, _, err := o.refreshResponder(); err != nil {
		return nil, err
	}
	var peers []netip.Addr
	for _, p := range o.EncryptedPeers() {
		if p.Keyed && !p.Silent(time.Now()) {
			peers = append(peers, p.Addr)
		}
	}
	if len(peers) == 0 {
		return nil, nil
	}
	return o.exchange(ctx, peers, true)
}

func (o *Overlay) exchange(ctx context.Context, peers []netip.Addr, encrypted bool) (map[netip.Addr]Arrival, error) {
	plan := probe.Plan{Small: 1, Trace: !encrypted}
	for _, peer := range peers {
		plan.Links = append(plan.Links, Link{Peer: peer.WithZone(""), Encrypted: encrypted})
	}
	results, err := o.responder.Exchange(ctx, plan)
	if err != nil {
		return nil, err
	}
	arrived := make(map[netip.Addr]Arrival, len(peers))
	for i, peer := range peers {
		arrived[peer] = results[plan.Links[i]].Arrived
	}
	return arrived, nil
}

// refreshResponder reads the host's current state, and gives the responder its routes. It returns that state, and the desired one.
func (o *Overlay) refreshResponder() (State, hostInfo, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.desired()
	if !s.Local.IsValid() {
		return s, hostInfo{}, errors.New("this node has not received the state of its networks from a manager")
	}
	host, err := o.host(s, true)
	if err != nil {
		return s, host, err
	}
	return s, host, o.setResponder(s, host)
}
