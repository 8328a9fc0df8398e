package dataplane

import (
	"maps"
	"time"

	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/agent"
)

// Snapshot returns the newest view, the desired state of each part, and what the kernel holds.
func (d *Dataplane) Snapshot() observe.View {
	d.mu.Lock()
	self, view := d.self, d.view
	v := observe.View{
		Self: self.NodeID, Received: len(view.Nodes) > 0,
		Nodes: view.Nodes, Networks: view.Networks, Settings: view.Settings, Tasks: view.Tasks, Devices: unexpired(view.VPN).Devices,
		Held: maps.Clone(d.held), Behind: maps.Clone(d.behind),
	}
	d.mu.Unlock()
	if v.Received {
		v.Desired = plan.Compile(d.input(self, view, d.readMachine()))
	}
	return v
}

// View returns the newest view. It is empty before the first one.
func (d *Dataplane) View() agent.View {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.view
}

// updateBehind updates behind. The caller holds d.mu.
func (d *Dataplane) updateBehind(now time.Time) {
	behind := map[string]time.Time{}
	for _, n := range d.view.Networks {
		if held, ok := d.held[n.ID]; ok && held >= n.Revision {
			continue
		}
		since, known := d.behind[n.ID]
		if !known {
			since = now
		}
		behind[n.ID] = since
	}
	d.behind = behind
}

// Behind returns the networks whose newest revision the kernel lacks, by name, with the revisions that it holds. It also returns why the
// last attempt to apply them has failed, or "".
func (d *Dataplane) Behind() (held map[string]uint64, failure string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	held = map[string]uint64{}
	for _, n := range d.view.Networks {
		if _, behind := d.behind[n.ID]; behind {
			held[n.Name] = d.held[n.ID]
		}
	}
	if d.failure != nil {
		failure = d.failure.Error()
	}
	return held, failure
}

// ProxyIdle reports whether it is known that no service needs the HTTP proxy.
func (d *Dataplane) ProxyIdle() bool { return d.cfg.Web == nil || d.cfg.Web.isIdle() }
