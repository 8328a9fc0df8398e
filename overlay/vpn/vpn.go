// Package vpn implements the gateway through which devices with a stock WireGuard client reach overlay networks.
//
// The gateway is a network namespace on one node. The overlay treats it as a container that routes an address range. So
// load balancing, network policy, encryption and the waking of sleeping services need no second implementation.
//
//	device ══ UDP port of the node ══► mesh-vpn-wg ─► vpnfilter ─┬─► eth0, eth1, …   tasks and virtual IPs
//	                                                             └─► mesh-vpn        the node's resolver and HTTP proxy
//
// A client never learns of new routes, but the cluster's subnets change. So the client connects to alias addresses in
// one fixed range, which the gateway translates. The client's own address is never translated. A separate process keeps
// the namespace open, so packets flow while meshd restarts.
package vpn

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/vpnfilter"
	"github.com/meshd/meshd/overlay/wellknown"
	"github.com/meshd/meshd/overlay/wireguard"
)

// Task is the ID that the gateway's interfaces have in place of a task's.
const Task = "vpn"

// State is the desired state of the gateway. The zero value is none.
type State struct {
	vpnfilter.Rules
	Port uint16
	Key  wireguard.Key `json:"-"`
	// Peers has the public keys of the clients.
	Peers    map[netip.Addr]wireguard.Key
	Networks []Network
}

// Network is an overlay network that the gateway is on.
type Network struct {
	ID      string
	VNI     uint32
	Subnets []netip.Prefix
}

// Overlay has the interfaces of containers. It is implemented by overlay.Overlay.
type Overlay interface {
	Attach(overlay.Attachment) (peerName string, err error)
	Detach(id string) error
	Attachments() []overlay.Attachment
}

// Gateway sets the gateway of this node up.
type Gateway struct {
	Overlay Overlay
	// Open opens the host's firewall for the port and the link, or closes it if the port is zero.
	Open   func(port uint16)
	Logger *slog.Logger

	mu sync.Mutex
	// host is open while there is a gateway.
	host *link.Netlink
	// held is what the kernel had at the time checked. It is nil if that is unknown.
	held    *State
	checked time.Time
	failure error
}

// recheck is the time after which Set compares an unchanged state with the kernel again.
const recheck = 5 * time.Second

// Set applies a state. If it cannot say who is admitted, it removes the gateway. It returns an error only if that fails too, so that a
// removed device may still have access.
func (g *Gateway) Set(s State) (err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.held != nil && reflect.DeepEqual(*g.held, s) && (s.Port == 0 || g.failure == nil && time.Since(g.checked) < recheck) {
		return nil
	}
	if g.host == nil {
		if g.host, err = link.OpenWithoutFrames(); err != nil {
			return err
		}
	}
	if g.failure, g.checked = nil, time.Now(); s.Port != 0 {
		if g.failure = g.apply(s); g.failure != nil {
			g.Logger.Error("cannot set up the gateway for devices", "error", g.failure)
		}
		if g.held != nil {
			return nil
		}
	}
	if g.held, err = nil, g.remove(); err == nil && s.Port == 0 {
		g.held = &s
	}
	g.host.Close()
	g.host = nil
	return err
}

// Failure returns why the last state is not wholly applied.
func (g *Gateway) Failure() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.failure
}

// Handshakes returns the time of the last handshake of each client, or nil if this node is not the gateway.
func (g *Gateway) Handshakes() (map[netip.Addr]time.Time, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.held == nil || g.held.Port == 0 {
		return nil, g.failure
	}
	ns, err := find(g.host)
	if ns == nil {
		return nil, err
	}
	defer ns.close()
	peers, err := ns.wg.Status(wellknown.VPNTunnel)
	out := map[netip.Addr]time.Time{}
	for addr, key := range g.held.Peers {
		out[addr] = peers[key].Handshake
	}
	return out, err
}

// apply sets g.held if the gateway admits exactly the devices of the state, even if it lacks a network.
func (g *Gateway) apply(s State) error {
	old := g.held
	g.held = nil
	ns, err := find(g.host)
	if ns != nil && old != nil && (old.Range != s.Range || old.Port != s.Port) {
		ns.close()
		ns = nil
	}
	if ns == nil && err == nil {
		if old, err = nil, cmp.Or(g.remove(), portIsFree(s.Port)); err == nil {
			ns, err = create(g.host)
		}
	}
	if err != nil {
		return err
	}
	defer ns.close()
	if old == nil || !reflect.DeepEqual(old.Rules, s.Rules) {
		if err := ns.filter(s.Rules); err != nil {
			return err
		}
	}
	if old == nil || ns.link.Gone(wellknown.VPNTunnel) {
		g.Open(s.Port)
		if err := ns.connect(g.host, s); err != nil {
			return err
		}
	}
	if err := cmp.Or(ns.admit(s), g.detachOthers(s.Networks)); err != nil {
		return err
	}
	g.held = &s
	for _, n := range s.Networks {
		err = errors.Join(err, g.attach(ns, n, s.Range.Gateway()))
	}
	return err
}

func (n Network) attachment() string { return fmt.Sprintf("%s%09d", Task, n.VNI) }

func (g *Gateway) detachOthers(keep []Network) (err error) {
	for _, a := range g.Overlay.Attachments() {
		if a.TaskID == Task && !slices.ContainsFunc(keep, func(n Network) bool { return n.attachment() == a.ID && n.ID == a.NetworkID }) {
			err = errors.Join(err, g.Overlay.Detach(a.ID))
		}
	}
	return err
}

// attach gives the gateway an interface on a network.
func (g *Gateway) attach(ns *namespace, n Network, own netip.Addr) error {
	a := overlay.Attachment{ID: n.attachment(), NetworkID: n.ID, VNI: n.VNI, TaskID: Task, Addrs: single(own), MAC: overlay.MACFor(own)}
	name, err := g.host.NameBehind(a.ID, ns.link)
	if name == "" && err == nil {
		if _, err := g.Overlay.Attach(a); err != nil {
			return err
		}
		if err = g.host.Enter(a.ID, ns.file, a.Addrs, nil); err == nil {
			name, err = g.host.NameBehind(a.ID, ns.link)
		}
	}
	return cmp.Or(err, ns.link.Connect(name, own, netip.Addr{}, n.Subnets...))
}

func single(a netip.Addr) []netip.Prefix { return []netip.Prefix{netip.PrefixFrom(a, a.BitLen())} }

// remove removes all parts of the gateway that exist. Its processes end by themselves.
func (g *Gateway) remove() error {
	ns, err := find(g.host)
	if ns != nil {
		err = ns.link.DeleteDevice(wellknown.VPNTunnel)
		ns.close()
	}
	g.Open(0)
	return errors.Join(err, g.detachOthers(nil), g.host.DeleteDevice(wellknown.VPNTunnel), g.host.DeleteDevice(wellknown.VPNLink))
}
