package runner

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// ensureNetwork creates the engine's network for a cluster network if it does not exist.
// Engines before API 1.44 accept two networks with the same name, so only one caller per
// network may create it.
func (r *Runner) ensureNetwork(ctx context.Context, n protocol.Network) error {
	r.mu.Lock()
	known := r.networks[n.ID] != ""
	r.requested[n.ID] = time.Now()
	r.mu.Unlock()
	if known {
		return nil
	}
	_, err, _ := r.creating.Do(n.ID, func() (any, error) {
		r.pruning.Lock()
		defer r.pruning.Unlock()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), engineTimeout)
		defer cancel()
		name, err := r.createNetwork(ctx, n)
		if err != nil {
			return nil, err
		}
		r.mu.Lock()
		r.networks[n.ID] = name
		r.mu.Unlock()
		return nil, nil
	})
	return err
}

// createNetwork finds or creates the engine's network and returns its name on the engine.
func (r *Runner) createNetwork(ctx context.Context, n protocol.Network) (string, error) {
	if n.Local != nil {
		return r.createLocal(ctx, n)
	}
	return r.createOverlay(ctx, n)
}

// createOverlay is createNetwork for networks whose addresses the managers assign.
func (r *Runner) createOverlay(ctx context.Context, n protocol.Network) (string, error) {
	name, found, err := r.findNetwork(ctx, n)
	if err != nil || found {
		return name, err
	}
	version, err := r.version(ctx)
	if err != nil {
		return "", err
	}
	options := r.networkOptions(n)
	if older(version, optionalIPv4) {
		addReservedIPv4(&options, n.VNI)
	}
	shared, err := r.hasSwarmNetworks(ctx)
	if err != nil {
		return "", err
	}
	if shared {
		options.IPAM.Driver = r.cfg.Driver // the engine's own refuses subnets of the other swarm
		if _, err := r.removeOverlapping(ctx, n); err != nil {
			return "", err
		}
	}
	_, err = r.engine().NetworkCreate(ctx, name, options)
	if err != nil { // the error for overlapping subnets differs between engines
		removed, rerr := r.removeOverlapping(ctx, n)
		if rerr != nil {
			return "", rerr
		}
		if removed {
			_, err = r.engine().NetworkCreate(ctx, name, options)
		}
	}
	if err == nil {
		return name, nil
	}
	// It may have been created in the meantime, for example by an earlier process.
	if name, found, ferr := r.findNetwork(ctx, n); ferr == nil && found {
		return name, nil
	}
	return "", fmt.Errorf("cannot create network %s on the engine: %w", n.Name, convertError(err))
}

// hasSwarmNetworks reports whether the engine has networks of a Docker swarm. Otherwise its own
// source of addresses is the better one: the engine also starts at once without the driver.
func (r *Runner) hasSwarmNetworks(ctx context.Context) (bool, error) {
	if !r.cfg.BesideSwarm {
		return false, nil
	}
	res, err := r.engine().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("scope", "swarm")})
	return len(res.Items) > 0, convertError(err)
}

// findNetwork returns the name of the engine's network for a cluster network and whether it
// exists. If it does not, the name is the one to create it with: the name of the cluster
// network, unless the engine has or may get another network with that name. A network that
// belonged to a removed cluster network of the same name is removed.
func (r *Runner) findNetwork(ctx context.Context, n protocol.Network) (name string, found bool, err error) {
	res, err := r.engine().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("name", n.Name)})
	if err != nil {
		return "", false, convertError(err)
	}
	name = n.Name
	if r.cfg.BesideSwarm {
		name = protocol.SecondName(n.Name, n.ID)
	}
	for _, s := range res.Items { // the filter also matches parts of names
		switch {
		case r.clusterNetworkID(s.Network) == n.ID:
			return s.Name, true, nil
		case s.Name != n.Name:
		case r.clusterNetworkID(s.Network) != "":
			stays, err := r.replaceFormer(ctx, n, s.Network)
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
func (r *Runner) removeFormer(ctx context.Context, n protocol.Network, former network.Network) error {
	_, err := r.engine().NetworkRemove(ctx, former.ID, client.NetworkRemoveOptions{})
	switch {
	case err == nil, errdefs.IsNotFound(err):
		return nil
	case errdefs.IsPermissionDenied(err), errdefs.IsConflict(err):
		return errdefs.ErrUnavailable.WithMessage(fmt.Sprintf("network %s conflicts with the removed network %s (%.12s), whose containers "+tasklife.NotExited+": %v",
			n.Name, former.Name, former.Labels[netopt.Network], convertError(err)))
	}
	return fmt.Errorf("cannot remove conflicting network %s of the removed cluster network %s: %w", former.Name, former.Labels[netopt.Network], convertError(err))
}

// removeOverlapping removes the engine's networks of removed cluster networks that overlap n,
// and reports whether there were any. The managers reuse a subnet as soon as its network is
// removed, but the containers may take some time to end.
func (r *Runner) removeOverlapping(ctx context.Context, n protocol.Network) (removed bool, err error) {
	res, err := r.engine().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", netopt.Network)})
	if err != nil {
		return false, convertError(err)
	}
	overlaps := func(c network.IPAMConfig) bool {
		return slices.ContainsFunc(n.Subnets, func(s protocol.Subnet) bool { return s.Prefix.Overlaps(c.Subnet) })
	}
	for _, s := range res.Items {
		if id := r.clusterNetworkID(s.Network); id != "" && id != n.ID && slices.ContainsFunc(s.IPAM.Config, overlaps) {
			if err := r.removeFormer(ctx, n, s.Network); err != nil {
				return removed, err
			}
			removed = true
		}
	}
	return removed, nil
}

func (r *Runner) networkOptions(n protocol.Network) client.NetworkCreateOptions {
	o := client.NetworkCreateOptions{
		Driver: r.cfg.Driver, Scope: "local", Internal: n.Internal,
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

// requestGrace is the minimum time for which a network remains after a task or container has
// requested it. The caller of PruneNetworks may not know of that task yet.
const requestGrace = time.Second

// PruneNetworks implements agent.Engine.
func (r *Runner) PruneNetworks(ctx context.Context, keep []string) error {
	began := time.Now()
	res, err := r.engine().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", netopt.Network)})
	if err != nil {
		return convertError(err)
	}
	unwanted := func(s network.Summary) bool {
		id := r.clusterNetworkID(s.Network)
		return id != "" && !slices.Contains(keep, id)
	}
	if !slices.ContainsFunc(res.Items, unwanted) {
		return nil // listing the containers costs the engine much more
	}
	attached, _, err := r.Attached(ctx) // the engine does not count stopped containers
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
		if byHand, err := r.hasUserContainers(ctx, s.Network); byHand || err != nil {
			if err != nil {
				errs = append(errs, err)
			}
			continue
		}
		switch err := r.prune(ctx, s.Network, began); {
		case err == nil, errdefs.IsNotFound(err): // not found: already removed
		case errdefs.IsPermissionDenied(err), errdefs.IsConflict(err):
			used = s.Name
		default:
			errs = append(errs, fmt.Errorf("network %s: %w", s.Name, convertError(err)))
		}
	}
	if used != "" && len(errs) == 0 {
		return errdefs.ErrUnavailable.WithMessage("network " + used + " is in use")
	}
	return errors.Join(errs...)
}

// prune removes a network unless it was requested again after began. While the network is in
// use, the error is errdefs.ErrPermissionDenied or errdefs.ErrConflict.
func (r *Runner) prune(ctx context.Context, n network.Network, began time.Time) error {
	r.pruning.Lock()
	defer r.pruning.Unlock()
	id := n.Labels[netopt.Network]
	r.mu.Lock()
	requested := r.requested[id].After(began.Add(-requestGrace))
	if !requested {
		delete(r.networks, id)
		delete(r.requested, id)
	}
	r.mu.Unlock()
	if requested {
		return errdefs.ErrConflict
	}
	_, err := r.engine().NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{})
	return err
}
