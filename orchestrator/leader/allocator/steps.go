package allocator

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/store"
)

func (l *Loop) allocateNetwork(tx *store.Tx, id string) error {
	n := tx.Network(id)
	if n == nil || n.Ready {
		return nil
	}
	if l.lastVNI == nil {
		l.lastVNI = new(uint32)
		if c := tx.Cluster(); c != nil {
			*l.lastVNI = c.LastVNI
		}
	}
	next, err := l.allocs.allocateNetwork(n, l.lastVNI, l.avoidedPrefixes(tx))
	if err != nil {
		if n.Error != err.Error() {
			failed := *n
			failed.Error = err.Error()
			tx.Update(&failed)
		}
		return err
	}
	tx.Update(next)
	return nil
}

// storeLastVNI stores the last allocated VNI, once for all networks of the batch.
func (l *Loop) storeLastVNI(tx *store.Tx) {
	if c := tx.Cluster(); c != nil && l.lastVNI != nil && *l.lastVNI != c.LastVNI {
		next := *c
		next.LastVNI = *l.lastVNI
		tx.Update(&next)
	}
}

// avoidedPrefixes returns lists of prefixes that allocated subnets should not overlap. Each list is
// for when the one before leaves no room. What nodes report is not in the last one, so that no node
// can keep networks from being created.
func (l *Loop) avoidedPrefixes(tx *store.Tx) [][]netip.Prefix {
	used := nodeAddrs(tx)
	if l.cfg.HostUses != nil {
		own, _ := l.cfg.HostUses() // occupiedPrefixes logs the same error
		used = append(used, own...)
	}
	occupied := l.occupiedPrefixes(tx)
	if g := tx.Gateway(); g != nil {
		occupied = append(slices.Clip(occupied), g.Range.Prefix)
	}
	near := slices.Concat(occupied, ipam.Narrow(used))
	for _, list := range l.allocs.ranges {
		near = append(near, ipam.Narrow(list)...)
	}
	var out [][]netip.Prefix
	if c := tx.Cluster(); c == nil || ipam.IsDefault(c.DefaultAddrPool) {
		for _, margin := range ipam.Margins(append(used, reportedNetworks(tx)...)) {
			out = append(out, slices.Concat(margin, near))
		}
	}
	return append(out, near, occupied)
}

// UsedRanges returns the ranges that networks, routers and the machines of nodes are known to use.
func UsedRanges(tx *store.Tx) []netip.Prefix {
	out := append(nodeAddrs(tx), ipam.Narrow(reportedNetworks(tx))...)
	for _, n := range tx.Networks() {
		for _, c := range cmp.Or(n.IPAMOptions, n.Spec.IPAMOptions, &swarm.IPAMOptions{}).Configs {
			out = append(out, c.Subnet)
		}
	}
	for _, s := range tx.Services() {
		out = append(out, ipam.Narrow(ranges.Listed(s))...)
	}
	return out
}

// reportedNetworks returns the networks that the nodes' machines use.
func reportedNetworks(tx *store.Tx) []netip.Prefix {
	var out []netip.Prefix
	seen := map[string]bool{}
	for _, n := range tx.Nodes() {
		list := n.Description.Engine.Labels[label.Networks]
		if seen[list] {
			continue
		}
		seen[list] = true
		for text := range strings.SplitSeq(list, ",") {
			if p, err := netip.ParsePrefix(text); err == nil {
				out = append(out, p)
			}
		}
	}
	return out
}

// occupiedPrefixes returns the prefixes that allocated subnets must not overlap.
func (l *Loop) occupiedPrefixes(tx *store.Tx) []netip.Prefix {
	out := nodeAddrs(tx)
	for _, n := range tx.Networks() {
		if o := n.Spec.IPAMOptions; n.NodeLocal() && o != nil {
			for _, c := range o.Configs {
				out = append(out, c.Subnet)
			}
		}
	}
	if l.cfg.HostRoutes == nil {
		return out
	}
	routes, err := l.cfg.HostRoutes()
	if err != nil {
		l.cfg.Log.Warn("cannot list routes, subnets may overlap with them", "error", err)
	}
	return append(out, routes...)
}

// nodeAddrs returns the addresses of all nodes, including the floating ones. If an overlay network covered one,
// containers could not reach that node.
func nodeAddrs(tx *store.Tx) []netip.Prefix {
	var out []netip.Prefix
	for _, a := range tx.Addresses() {
		out = append(out, netip.PrefixFrom(a.Addr, a.Addr.BitLen()))
	}
	for _, n := range tx.Nodes() {
		status, _ := netip.ParseAddr(n.Status.Addr)
		for _, a := range []netip.Addr{n.DataAddr, status} {
			if a.IsValid() {
				out = append(out, netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()))
			}
		}
	}
	return out
}

func (l *Loop) allocateService(tx *store.Tx, id string) error {
	s := tx.Service(id)
	if s == nil {
		return nil
	}
	next, err := l.allocs.allocateService(tx, s)
	if err == nil && next != nil {
		tx.Update(next)
	}
	return err
}

func (l *Loop) allocateTask(tx *store.Tx, id string) error {
	t := tx.Task(id)
	if t == nil || !needsAllocation(t) {
		return nil
	}
	next, lost, err := l.tryTask(tx, t)
	if full := (fullError{}); errors.As(err, &full) && l.allocs.stable[t.ServiceID] {
		err = full.error // the task may also inherit an address, so retry it whenever something is released
	}
	if err == nil {
		tx.Update(next)
		if lost != nil {
			tx.Update(lost)
		}
		return nil
	}
	if t.Status.Err != err.Error() {
		failed := *t
		failed.Status.Err = err.Error()
		failed.Status.Timestamp = time.Now().UTC()
		tx.Update(&failed)
	}
	return err
}

func (l *Loop) tryTask(tx *store.Tx, t *store.Task) (next, lost *store.Task, err error) {
	if reason := l.blocked[store.KindService][t.ServiceID]; reason != "" {
		return nil, nil, blockedError(reason)
	}
	if t.Attached() {
		next, err = l.allocs.allocateAttachment(tx, t, time.Now().UTC())
		return next, nil, err
	}
	spec := tx.Spec(t.ServiceID, t.SpecVersion)
	if spec == nil {
		return nil, nil, blockedError("the task template of the service does not exist")
	}
	return l.allocs.allocateTask(tx, t, &spec.Template, time.Now().UTC())
}

type blockedError string

func (e blockedError) Error() string { return string(e) }
