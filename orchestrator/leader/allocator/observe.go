package allocator

import (
	"maps"
	"reflect"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Observe implements control.Loop.
func (l *Loop) Observe(e store.Event) {
	o := e.Object()
	if e.New == nil {
		delete(l.pending[o.Kind()], o.Key())
		delete(l.blocked[o.Kind()], o.Key())
	}
	switch o := o.(type) {
	case *store.Cluster:
		l.observeCluster(o)
	case *store.Network:
		if e.New == nil {
			l.allocs.dropNetwork(o.ID)
			return
		}
		l.observeNetwork(o)
	case *store.Service:
		if e.New == nil {
			l.warnConflict(l.allocs.setAddrs(o.ID, nil))
			l.allocs.setPorts(o.ID, nil)
			l.allocs.setRanges(o.ID, nil)
			l.allocs.setStable(o.ID, false)
			return
		}
		if old, ok := e.Old.(*store.Service); ok && len(o.Endpoint.Ports) > 0 && !maps.Equal(old.Active().Labels, o.Active().Labels) {
			l.allocs.freed = true // its ports may have left some addresses
		}
		l.observeService(o)
	case *store.Task:
		if e.New == nil {
			delete(l.exhausted, o.ID)
			l.warnConflict(l.allocs.observeTask(o, true))
			l.allocs.setHostPorts(o, nil)
			return
		}
		l.observeTask(o)
	case *store.Stack:
		l.allocs.freed = true // it may have given ports back
	case *store.Node:
		if e.New == nil || o.Status.State == swarm.NodeStateDown {
			l.allocs.freed = true // a task may be waiting for one on this node to stop
		}
	}
}

func poolSettingsOf(c *store.Cluster) poolSettings {
	if c == nil {
		return poolSettings{}
	}
	return poolSettings{id: c.ID, pools: c.DefaultAddrPool, size: c.SubnetSize}
}

func (l *Loop) observeCluster(c *store.Cluster) {
	if now := poolSettingsOf(c); !reflect.DeepEqual(now, l.poolSettings) {
		l.poolSettings = now
		l.allocs.pools = newPools(c)
		for _, set := range l.allocs.networks {
			for _, s := range set.subnets {
				l.warnConflict(l.allocs.pools.Reserve(s.Prefix()))
			}
		}
		l.allocs.freed = true
	}
}

func (l *Loop) observeNetwork(n *store.Network) {
	if n.Ready {
		l.warnConflict(l.allocs.addNetwork(n))
		return
	}
	l.pending[store.KindNetwork][n.ID] = true
}

func (l *Loop) observeService(s *store.Service) {
	addrs, ports := reservationsOfService(s)
	l.warnConflict(l.allocs.setAddrs(s.ID, addrs))
	l.allocs.setPorts(s.ID, ports)
	l.allocs.setRanges(s.ID, ranges.Listed(s))
	stable, _ := StableIP(s.Active().Labels)
	if stable && !l.allocs.stable[s.ID] {
		clear(l.exhausted) // its tasks may inherit addresses that are not free
		l.allocs.freed = true
	}
	l.allocs.setStable(s.ID, stable)
	l.pending[store.KindService][s.ID] = true
}

func (l *Loop) observeTask(t *store.Task) {
	l.warnConflict(l.allocs.observeTask(t, false))
	if tasklife.Ended(t) {
		l.allocs.setHostPorts(t, nil)
		return
	}
	l.allocs.setHostPorts(t, dynamicHostPorts(t))
	switch {
	case !needsAllocation(t): // a failed request for another network was reverted, for example
		delete(l.blocked[store.KindTask], t.ID)
		delete(l.exhausted, t.ID)
	case l.blocked[store.KindTask][t.ID] == "", tasklife.In(t, tasklife.Standby) && l.exhausted[t.ID] != "":
		l.pending[store.KindTask][t.ID] = true
	}
}

func needsAllocation(t *store.Task) bool {
	if t.Attached() {
		return len(t.NetworksAttachments) < len(t.Spec.Networks)
	}
	return t.Status.State == swarm.TaskStateNew && tasklife.Wanted(t)
}

// warnConflict logs conflicts between stored objects. The objects are not changed, because
// taking an address from a running task would be worse.
func (l *Loop) warnConflict(err error) {
	if err != nil {
		l.cfg.Log.Warn("stored allocations conflict", "error", err)
	}
}
