// Package firewall decides which addresses may reach the node-to-node ports through the host's firewall. It allows the nodes of the swarm
// and, for a limited time, machines that are about to join. Package overlay installs the rules.
//
// The rules come directly before the firewall's default drop, so the administrator's own deny rules take precedence.
package firewall

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

// AllowedFor is how long Allow opens the ports.
const AllowedFor = time.Hour

// Config configures a Firewall.
type Config struct {
	// File stores the addresses of the nodes. After a reboot, managers must reach each other before they can read their state.
	File string
	// Open opens ports in the host's firewall. It retries by itself after an error.
	Open   func(overlay.NodePorts) error
	Logger *slog.Logger
}

// Firewall keeps the ports between nodes open for the current nodes.
type Firewall struct {
	cfg  Config
	wake chan struct{}

	// applying is held while the kernel and the file are updated. It guards saved.
	applying sync.Mutex
	saved    []netip.Addr

	mu sync.Mutex
	// ports is empty outside of a swarm.
	ports           []string
	nodes, managers []netip.Addr
	public, vpn     uint16
	// allowed holds when each address of Allow expires.
	allowed map[netip.Addr]time.Time
}

// New returns a Firewall with the nodes that an earlier process knew. It opens nothing before Join.
func New(cfg Config) *Firewall {
	f := &Firewall{cfg: cfg, wake: make(chan struct{}, 1), allowed: map[netip.Addr]time.Time{}}
	err := durable.ReadJSON(cfg.File, &f.saved)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Logger.Warn("cannot read the addresses of other nodes, firewall opens only for managers until one responds", "error", err)
	}
	f.nodes = f.saved
	return f
}

// Join opens the ports of a node that starts. It returns when managers can connect.
func (f *Firewall) Join(p ports.Ports, managers []swarm.Peer) {
	f.mu.Lock()
	f.ports = nil
	for _, port := range p.List() {
		if port.For != ports.ForEncryption { // the overlay knows the ports that it uses
			f.ports = append(f.ports, port.String())
		}
	}
	f.mu.Unlock()
	f.SetManagers(managers)
	f.update()
}

// Leave closes the ports and forgets all addresses.
func (f *Firewall) Leave() {
	f.mu.Lock()
	f.ports, f.nodes, f.managers = nil, nil, nil
	clear(f.allowed)
	f.mu.Unlock()
	f.update()
}

// SetManagers replaces the managers, whose control addresses may differ from those in SetNodes. It does not block.
func (f *Firewall) SetManagers(managers []swarm.Peer) {
	var addrs []netip.Addr
	for _, m := range managers {
		if at, err := netip.ParseAddrPort(m.Addr); err == nil {
			addrs = append(addrs, at.Addr())
		}
	}
	f.replace(&f.managers, addrs)
}

// SetNodes replaces the nodes. It ignores an empty list, which means that no manager has sent one yet. It does not block.
func (f *Firewall) SetNodes(nodes []protocol.Node) {
	if len(nodes) == 0 {
		return
	}
	addrs := make([]netip.Addr, 0, len(nodes))
	for _, n := range nodes {
		for _, a := range [...]netip.Addr{n.DataAddr, n.Source} {
			if a.IsValid() {
				addrs = append(addrs, a)
			}
		}
	}
	f.replace(&f.nodes, addrs)
}

func (f *Firewall) replace(list *[]netip.Addr, addrs []netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Equal(*list, addrs) {
		return
	}
	*list = addrs
	for _, a := range addrs {
		delete(f.allowed, a) // the ports close when this node is removed
	}
	f.updateSoon()
}

// Allow opens the ports for addresses for the time AllowedFor.
func (f *Firewall) Allow(addrs []netip.Addr) error {
	f.mu.Lock()
	for _, a := range addrs {
		f.allowed[a] = time.Now().Add(AllowedFor)
	}
	f.mu.Unlock()
	time.AfterFunc(AllowedFor, f.updateSoon)
	return f.apply()
}

// SetPublic opens a TCP port for everybody, in place of the previous one. Zero opens none.
func (f *Firewall) SetPublic(port uint16) error {
	f.mu.Lock()
	f.public = port
	f.mu.Unlock()
	return f.apply()
}

// SetVPN is like SetPublic for the UDP port of devices.
func (f *Firewall) SetVPN(port uint16) {
	f.mu.Lock()
	changed := f.vpn != port
	f.vpn = port
	f.mu.Unlock()
	if changed {
		f.update()
	}
}

func (f *Firewall) updateSoon() { tick.Wake(f.wake) }

// Run applies changes until ctx ends.
func (f *Firewall) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-f.wake:
			f.update()
		}
	}
}

func (f *Firewall) update() {
	if err := f.apply(); err != nil {
		f.cfg.Logger.Warn("cannot update the firewall for other nodes", "error", err)
	}
}

func (f *Firewall) apply() error {
	f.applying.Lock()
	defer f.applying.Unlock()
	f.mu.Lock()
	maps.DeleteFunc(f.allowed, func(_ netip.Addr, until time.Time) bool { return !time.Now().Before(until) })
	nodes := f.nodes
	want := overlay.NodePorts{Ports: f.ports, Public: f.public, From: slices.AppendSeq(slices.Concat(f.managers, nodes), maps.Keys(f.allowed))}
	want.VPN = f.vpn
	f.mu.Unlock()
	return errors.Join(f.cfg.Open(want), f.save(nodes))
}

func (f *Firewall) save(nodes []netip.Addr) error {
	if slices.Equal(nodes, f.saved) {
		return nil
	}
	if err := durable.WriteJSON(f.cfg.File, nodes); err != nil {
		return fmt.Errorf("save the addresses of nodes: %w", err)
	}
	f.saved = nodes
	return nil
}
