package allocator

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// firstVNI is the VNI of the ingress network. Other networks get higher ones.
	firstVNI = 4096
	lastVNI  = 1<<24 - 1 // RFC 7348
)

// allocations records which addresses, ports, subnets and VNIs are in use. Owners are the
// IDs of services and tasks, or the result of attachmentOwner.
type allocations struct {
	pools    *ipam.Pools
	networks map[string]*subnetSet
	vnis     map[uint32]bool
	claims   map[string][]reservation
	// owners is the inverse of claims.
	owners map[reservation]string
	ranges listedRanges
	// slots and stable are described in slots.go.
	slots    map[slotKey]holder
	stable   map[string]bool
	ports    map[port][]string
	portsOf  map[string][]port
	nextPort uint32
	// taskPorts holds the dynamic host-mode ports of service tasks, and attachmentPorts the
	// ports in the same range that attached containers publish on their nodes.
	taskPorts, attachmentPorts portCount
	// freed is set when something is released, and cleared by the loop.
	freed bool
	// undo reverts the allocations since begin.
	undo []func()
}

func newAllocations(c *store.Cluster) *allocations {
	return &allocations{
		pools:           newPools(c),
		networks:        map[string]*subnetSet{},
		vnis:            map[uint32]bool{},
		claims:          map[string][]reservation{},
		owners:          map[reservation]string{},
		ranges:          listedRanges{},
		slots:           map[slotKey]holder{},
		stable:          map[string]bool{},
		ports:           map[port][]string{},
		portsOf:         map[string][]port{},
		taskPorts:       portCount{count: map[port]int{}, of: map[string][]port{}},
		attachmentPorts: portCount{count: map[port]int{}, of: map[string][]port{}},
		nextPort:        limits.FirstDynamicPort,
	}
}

// newPools returns the address pools of the cluster, or the default ones. If there is no
// IPv6 pool, it adds the unique local range derived from the cluster's ID.
func newPools(c *store.Cluster) *ipam.Pools {
	if c == nil {
		return ipam.NewPools(ipam.DefaultPools())
	}
	var pools []ipam.Pool
	has6 := false
	for _, p := range c.DefaultAddrPool {
		if p.Addr().Is6() {
			has6 = true
			pools = append(pools, ipam.Pool{Prefix: p, Size: ipam.IPv6Size})
		} else {
			pools = append(pools, ipam.Pool{Prefix: p, Size: int(c.SubnetSize)})
		}
	}
	if len(pools) == 0 {
		pools = ipam.DefaultPools()
	}
	if !has6 {
		pools = append(pools, ipam.Pool{Prefix: ipam.UniqueLocal(c.ID), Size: ipam.IPv6Size})
	}
	return ipam.NewPools(pools)
}

func (al *allocations) begin() { al.undo = nil }

func (al *allocations) rollback() { al.rollbackTo(0) }

// rollbackTo reverts the allocations after the given number of steps.
func (al *allocations) rollbackTo(steps int) {
	for i := len(al.undo) - 1; i >= steps; i-- {
		al.undo[i]()
	}
	al.undo = al.undo[:min(steps, len(al.undo))]
}

// addNetwork records an allocated network.
func (al *allocations) addNetwork(n *store.Network) error {
	if al.networks[n.ID] != nil || n.IPAMOptions == nil {
		return nil
	}
	set := &subnetSet{id: n.ID, name: n.Spec.Name, mesh: n.Spec.Ingress, vni: n.VNI}
	var errs []error
	for _, c := range n.IPAMOptions.Configs {
		s, err := newSubnet(c, n.Aux)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		set.subnets = append(set.subnets, s)
		if err := al.pools.Reserve(s.Prefix()); err != nil {
			errs = append(errs, err)
			continue
		}
		set.reserved = append(set.reserved, s.Prefix())
	}
	al.networks[n.ID] = set
	al.vnis[n.VNI] = true
	al.freed = true // objects may wait for this network
	return errors.Join(errs...)
}

func (al *allocations) dropNetwork(id string) {
	set := al.networks[id]
	if set == nil {
		return
	}
	for _, p := range set.reserved {
		al.pools.Release(p)
	}
	delete(al.vnis, set.vni)
	delete(al.networks, id)
	al.freed = true
}

// resume continues after the most recent allocations, as far as the stored objects show
// them. Otherwise a new leader would first reuse what was released last.
func (al *allocations) resume(v *store.View) {
	byVNI := slices.SortedFunc(slices.Values(v.Networks()), func(x, y *store.Network) int { return cmp.Compare(x.VNI, y.VNI) })
	for _, n := range byVNI {
		if set := al.networks[n.ID]; set != nil {
			for _, s := range set.subnets {
				al.pools.Resume(s.Prefix())
			}
		}
	}
	type owner struct {
		created time.Time
		id      string
		addr    netip.Addr
	}
	newest := map[*ipam.Subnet]owner{}
	observe := func(created time.Time, id string, claims []reservation) {
		for _, c := range claims {
			s := al.subnet(c)
			if s == nil {
				continue
			}
			last := newest[s]
			if cmp.Or(created.Compare(last.created), cmp.Compare(id, last.id)) > 0 {
				newest[s] = owner{created, id, c.addr}
			}
		}
	}
	for _, s := range v.Services() {
		claims, _ := reservationsOfService(s)
		observe(s.CreatedAt, s.ID, claims)
	}
	for _, t := range v.Tasks() { // including those that have ended
		observe(t.CreatedAt, t.ID, reservationsOfTask(t))
	}
	for s, last := range newest {
		s.Resume(last.addr)
	}
}

// freeVNI returns the next unused VNI after last.
func (al *allocations) freeVNI(last uint32) (uint32, error) {
	next := max(last, firstVNI)
	for range lastVNI - firstVNI {
		if next++; next > lastVNI {
			next = firstVNI + 1
		}
		if !al.vnis[next] {
			return next, nil
		}
	}
	return 0, errors.New("no free VXLAN network identifier")
}

func reservationsOfService(s *store.Service) (addrs []reservation, ports []port) {
	for _, v := range s.Endpoint.VirtualIPs {
		addrs = append(addrs, reservation{v.NetworkID, v.Addr.Addr()})
	}
	for _, p := range s.Endpoint.Ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost {
			ports = append(ports, port{p.Protocol, p.PublishedPort})
		}
	}
	return addrs, ports
}
