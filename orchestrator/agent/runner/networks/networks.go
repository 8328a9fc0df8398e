// Package networks manages the Docker Engine networks that represent cluster networks on a node. It creates them on
// demand, prunes unused ones, and lists the containers that users have connected to them.
//
// The managers assign the addresses on overlay networks, so the engine's own address management (IPAM) only checks
// them.
package networks

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/versions"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/nodeinfo"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Config configures a Manager. runner.Config explains the fields.
type Config struct {
	Driver      string
	BesideSwarm bool
}

// Manager keeps the engine's networks.
type Manager struct {
	cfg         Config
	engine      *engine.Client
	info        *nodeinfo.Describer
	log         *slog.Logger
	changed     <-chan struct{}
	portWarning rate.Sometimes
	creating    singleflight.Group
	// pruning is held while a network is created or pruned, so that nobody relies on a network
	// that is about to be removed.
	pruning sync.Mutex

	mu    sync.Mutex
	names map[string]string // on the engine, by cluster network ID
	// requested is the time of the last request for a network, by cluster network ID.
	requested map[string]time.Time
}

// New returns a Manager. changed gets a value when the result of Attached may have changed.
func New(e *engine.Client, info *nodeinfo.Describer, cfg Config, changed <-chan struct{}, log *slog.Logger) *Manager {
	return &Manager{
		cfg: cfg, engine: e, info: info, log: log, changed: changed, portWarning: rate.Sometimes{Interval: 10 * time.Minute},
		names: map[string]string{}, requested: map[string]time.Time{},
	}
}

// NetworkName returns the engine's name for a cluster network, or "" unless EnsureNetwork has seen it.
func (m *Manager) NetworkName(id string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.names[id]
}

// ForgetNetworks makes EnsureNetwork ask the engine again.
func (m *Manager) ForgetNetworks() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.names)
}

// EnsureNetwork creates the engine's network for a cluster network if it does not exist.
// Engines before API 1.44 accept two networks with the same name, so only one caller per
// network may create it.
func (m *Manager) EnsureNetwork(ctx context.Context, n protocol.Network) error {
	m.mu.Lock()
	known := m.names[n.ID] != ""
	m.requested[n.ID] = time.Now()
	m.mu.Unlock()
	if known {
		return nil
	}
	_, err, _ := m.creating.Do(n.ID, func() (any, error) {
		m.pruning.Lock()
		defer m.pruning.Unlock()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), engine.Timeout)
		defer cancel()
		name, err := m.createNetwork(ctx, n)
		if err != nil {
			return nil, err
		}
		m.mu.Lock()
		m.names[n.ID] = name
		m.mu.Unlock()
		return nil, nil
	})
	return err
}

// createNetwork finds or creates the engine's network and returns its name on the engine.
func (m *Manager) createNetwork(ctx context.Context, n protocol.Network) (string, error) {
	if n.Local != nil && n.Local.Labels[label.EngineNetwork] != "" {
		return m.borrow(ctx, n.Local.Labels[label.EngineNetwork])
	}
	name, found, err := m.findNetwork(ctx, n)
	if err != nil || found {
		return name, err
	}
	if n.Local != nil {
		return name, m.createLocal(ctx, n, name)
	}
	version, err := m.engine.Version(ctx)
	if err != nil {
		return "", err
	}
	options := m.networkOptions(n)
	if versions.LessThan(version, optionalIPv4) {
		addReservedIPv4(&options, n.VNI)
	}
	shared, err := m.hasSwarmNetworks(ctx)
	if err != nil {
		return "", err
	}
	if shared {
		options.IPAM.Driver = m.cfg.Driver // the engine's own refuses subnets of the other swarm
		if _, err := m.removeOverlapping(ctx, n); err != nil {
			return "", err
		}
	}
	_, err = m.engine.API().NetworkCreate(ctx, name, options)
	if err != nil { // the error for overlapping subnets differs between engines
		removed, rerr := m.removeOverlapping(ctx, n)
		if rerr != nil {
			return "", rerr
		}
		if removed {
			_, err = m.engine.API().NetworkCreate(ctx, name, options)
		}
	}
	if err == nil {
		return name, nil
	}
	// It may have been created in the meantime, for example by an earlier process.
	if name, found, ferr := m.findNetwork(ctx, n); ferr == nil && found {
		return name, nil
	}
	return "", fmt.Errorf("cannot create network %s on the engine: %w", n.Name, engine.Classify(err))
}

// hasSwarmNetworks reports whether the engine has networks of a Docker swarm. Otherwise its own
// source of addresses is the better one: the engine also starts at once without the driver.
func (m *Manager) hasSwarmNetworks(ctx context.Context) (bool, error) {
	if !m.cfg.BesideSwarm {
		return false, nil
	}
	res, err := m.engine.API().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("scope", "swarm")})
	return len(res.Items) > 0, engine.Classify(err)
}

// findNetwork returns the name of the engine's network for a cluster network and whether it
// exists. If it does not, the name is the one to create it with: the name of the cluster
// network, unless the engine has or may get another network with that name. A network that
// belonged to a removed cluster network of the same name is removed.
func (m *Manager) findNetwork(ctx context.Context, n protocol.Network) (name string, found bool, err error) {
	res, err := m.engine.API().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("name", n.Name)})
	if err != nil {
		return "", false, engine.Classify(err)
	}
	name = n.Name
	if m.cfg.BesideSwarm {
		name = protocol.SecondName(n.Name, n.ID)
	}
	for _, s := range res.Items { // the filter also matches parts of names
		switch {
		case m.clusterNetworkID(s.Network) == n.ID:
			return s.Name, true, nil
		case s.Name != n.Name:
		case m.clusterNetworkID(s.Network) != "":
			stays, err := m.hasUserContainers(ctx, s.Network) // nobody would disconnect them
			if !stays && err == nil {
				err = m.removeFormer(ctx, n, s.Network)
			}
			if err != nil {
				return "", false, err
			}
			if stays {
				name = protocol.SecondName(n.Name, n.ID)
			}
		default:
			name = protocol.SecondName(n.Name, n.ID)
		}
	}
	return name, false, nil
}

// removeFormer removes the engine's network of a removed cluster network that conflicts with n.
// While it has containers, the error has the class errdefs.ErrUnavailable, because they will
// end soon.
func (m *Manager) removeFormer(ctx context.Context, n protocol.Network, former network.Network) error {
	_, err := m.engine.API().NetworkRemove(ctx, former.ID, client.NetworkRemoveOptions{})
	switch {
	case err == nil, errdefs.IsNotFound(err):
		return nil
	case errdefs.IsPermissionDenied(err), errdefs.IsConflict(err):
		return reasons.With(reasons.AwaitsStop, errdefs.ErrUnavailable.WithMessage(fmt.Sprintf(
			"network %s conflicts with the removed network %s (%.12s), whose containers "+tasklife.NotExited+": %v",
			n.Name, former.Name, former.Labels[netopt.Network], engine.Classify(err))))
	}
	return fmt.Errorf("cannot remove conflicting network %s of the removed cluster network %s: %w", former.Name, former.Labels[netopt.Network], engine.Classify(err))
}

// removeOverlapping removes the engine's networks of removed cluster networks that overlap n,
// and reports whether there were any. The managers reuse a subnet as soon as its network is
// removed, but the containers may take some time to end.
func (m *Manager) removeOverlapping(ctx context.Context, n protocol.Network) (removed bool, err error) {
	res, err := m.engine.API().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", netopt.Network)})
	if err != nil {
		return false, engine.Classify(err)
	}
	overlaps := func(c network.IPAMConfig) bool {
		return slices.ContainsFunc(n.Subnets, func(s protocol.Subnet) bool { return s.Prefix.Overlaps(c.Subnet) })
	}
	for _, s := range res.Items {
		if id := m.clusterNetworkID(s.Network); id != "" && id != n.ID && slices.ContainsFunc(s.IPAM.Config, overlaps) {
			if err := m.removeFormer(ctx, n, s.Network); err != nil {
				return removed, err
			}
			removed = true
		}
	}
	return removed, nil
}

func (m *Manager) networkOptions(n protocol.Network) client.NetworkCreateOptions {
	o := client.NetworkCreateOptions{
		Driver: m.cfg.Driver, Scope: "local", Internal: n.Internal,
		IPAM:    &network.IPAM{Driver: "default"},
		Options: map[string]string{netopt.Network: n.ID, netopt.VNI: strconv.FormatUint(uint64(n.VNI), 10)},
		Labels:  map[string]string{netopt.Network: n.ID},
	}
	if n.Ingress {
		o.Options[netopt.Mesh] = "true"
	} else if protocol.HasMulticast(n.Options) {
		o.Options[netopt.Multicast] = "true"
	}
	v4, v6 := false, false
	for _, s := range n.Subnets {
		o.IPAM.Config = append(o.IPAM.Config, network.IPAMConfig{Subnet: s.Prefix, Gateway: s.Gateway})
		v4, v6 = v4 || s.Prefix.Addr().Is4(), v6 || s.Prefix.Addr().Is6()
	}
	if v6 {
		o.EnableIPv6 = &v6
	}
	if !v4 {
		o.EnableIPv4 = &v4
	}
	return o
}

// optionalIPv4 is the first API version that supports networks without IPv4.
const optionalIPv4 = "1.48"

// addReservedIPv4 adds an IPv4 subnet to a network without IPv4 for engines that require one,
// and tells the driver to ignore it. Each network gets a different subnet of 240.0.0.0/4, which
// is reserved (RFC 1112, section 4).
func addReservedIPv4(o *client.NetworkCreateOptions, vni uint32) {
	const bits, reserved = 22, 0xf0 << 24
	if o.EnableIPv4 == nil {
		return
	}
	o.EnableIPv4 = nil
	var base [4]byte
	binary.BigEndian.PutUint32(base[:], reserved|vni<<(32-bits)&^uint32(reserved))
	o.IPAM.Config = append(o.IPAM.Config, network.IPAMConfig{Subnet: netip.PrefixFrom(netip.AddrFrom4(base), bits)})
	o.Options[netopt.NoIPv4] = "true"
}

// RequestGrace is the minimum time for which a network remains after a task or container has
// requested it. The caller of PruneNetworks may not know of that task yet.
const RequestGrace = time.Second

// PruneNetworks implements agent.Engine.
func (m *Manager) PruneNetworks(ctx context.Context, keep []string) error {
	began := time.Now()
	res, err := m.engine.API().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", netopt.Network)})
	if err != nil {
		return engine.Classify(err)
	}
	unwanted := func(s network.Summary) bool {
		id := m.clusterNetworkID(s.Network)
		return id != "" && !slices.Contains(keep, id)
	}
	if !slices.ContainsFunc(res.Items, unwanted) {
		return nil // listing the containers costs the engine much more
	}
	attached, _, err := m.Attached(ctx) // the engine does not count stopped containers
	if err != nil {
		return err
	}
	for _, c := range attached {
		for _, n := range c.Networks {
			keep = append(slices.Clip(keep), n.ID)
		}
	}
	var errs []error
	used := ""
	for _, s := range res.Items {
		if !unwanted(s) {
			continue
		}
		if byHand, err := m.hasUserContainers(ctx, s.Network); byHand || err != nil {
			if err != nil {
				errs = append(errs, err)
			}
			continue
		}
		switch err := m.prune(ctx, s.Network, began); {
		case err == nil, errdefs.IsNotFound(err): // not found: already removed
		case errdefs.IsPermissionDenied(err), errdefs.IsConflict(err):
			used = s.Name
		default:
			errs = append(errs, fmt.Errorf("network %s: %w", s.Name, engine.Classify(err)))
		}
	}
	if used != "" && len(errs) == 0 {
		return errdefs.ErrUnavailable.WithMessage("network " + used + " is in use")
	}
	return errors.Join(errs...)
}

// prune removes a network unless it was requested again after began. While the network is in
// use, the error is errdefs.ErrPermissionDenied or errdefs.ErrConflict.
func (m *Manager) prune(ctx context.Context, n network.Network, began time.Time) error {
	m.pruning.Lock()
	defer m.pruning.Unlock()
	id := n.Labels[netopt.Network]
	m.mu.Lock()
	requested := m.requested[id].After(began.Add(-RequestGrace))
	if !requested {
		delete(m.names, id)
		delete(m.requested, id)
	}
	m.mu.Unlock()
	if requested {
		return errdefs.ErrConflict
	}
	_, err := m.engine.API().NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{})
	return err
}
