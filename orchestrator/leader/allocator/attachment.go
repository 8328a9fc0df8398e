package allocator

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// attachmentPrefix is the prefix of attachments in the IDs of owners. Nodes choose the IDs
// of attachments, and these must not collide with the IDs of services and tasks.
const attachmentPrefix = "attachment "

func attachmentOwner(id string) string { return attachmentPrefix + id }

// reserveShare is the divisor for the share of the ingress network's addresses that is
// reserved for services and their tasks. None of them starts without one.
const reserveShare = 8

// checkReserve returns an error if a new attachment must not get an address of the ingress
// network.
func (al *allocations) checkReserve(owner string, n *store.Network) error {
	set := al.networks[n.ID]
	if set == nil || !set.mesh || slices.ContainsFunc(al.claims[owner], func(c reservation) bool { return c.network == n.ID }) {
		return nil
	}
	for _, s := range set.subnets {
		if taken, of := s.Usage(); of-taken <= of/reserveShare {
			return fmt.Errorf("network %s (%s) reserves its last %d addresses for services; remove manually attached containers, or create the swarm with a larger range (meshd --mesh-subnet)",
				set.name, s, of/reserveShare)
		}
	}
	return nil
}

// allocateAttachment returns a manually attached container with one address for each IP
// version of its networks. It prefers the current address, then the requested one, then a
// free one. The container is already on a node, so it is not scheduled.
func (al *allocations) allocateAttachment(v clusterState, t *store.Task, now time.Time) (*store.Task, error) {
	used, err := resolve(v, t.Spec.Networks)
	if err != nil {
		return nil, err
	}
	steps := len(al.undo)
	out := *t
	out.NetworksAttachments = nil
	for _, n := range used.overlays {
		addrs, err := al.attachmentAddrs(v, t, n)
		if err != nil {
			al.rollbackTo(steps) // an attachment gets all of its addresses or none
			return nil, err
		}
		a := swarm.NetworkAttachment{Addresses: addrs}
		a.Network.ID = n.ID
		out.NetworksAttachments = append(out.NetworksAttachments, a)
	}
	if tasklife.Before(t.Status.State, swarm.TaskStateAssigned) {
		out.Status = swarm.TaskStatus{Timestamp: now, State: swarm.TaskStateAssigned, Message: "attached"}
	}
	out.Status.Err = ""
	return &out, nil
}

func (al *allocations) attachmentAddrs(v clusterState, t *store.Task, n *store.Network) ([]netip.Prefix, error) {
	owner := attachmentOwner(t.ID)
	if err := al.checkReserve(owner, n); err != nil {
		return nil, err
	}
	has := slices.Clone(al.claims[owner])
	for _, a := range t.Wanted {
		c := reservation{n.ID, a}
		other := slices.ContainsFunc(has, func(h reservation) bool { return h.network == n.ID && h.addr.Is6() == a.Is6() })
		if other || al.subnet(c) == nil {
			continue
		}
		if _, err := al.reserveAddr(v, owner, c); err != nil {
			return nil, err
		}
		has = append(has, c)
	}
	return al.allocateAddrsOn(owner, n, has)
}
