package dataplane

import (
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

// guardMetadata records the refusals of the containers so far, before a view gives their addresses to others.
func (d *Dataplane) guardMetadata(view agent.View) {
	d.FlushMetadata()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.guarded = nil
	if view.Settings.RestrictsMetadata {
		d.guarded = view.Tasks
	}
}

// FlushMetadata passes the kernel's refusals to Config.RecordMetadata now.
func (d *Dataplane) FlushMetadata() {
	d.mu.Lock()
	guarded := d.guarded
	d.mu.Unlock()
	if len(guarded) == 0 || d.cfg.RecordMetadata == nil {
		return
	}
	refused, err := overlay.TakeMetadataRefusals()
	if err != nil {
		d.log.Debug("cannot read the refused connections to metadata services", "error", err)
	}
	for _, c := range refused {
		from := policy.Peer{Kind: policy.Container}
		if i := slices.IndexFunc(guarded, func(t protocol.Assignment) bool { return hasAddr(t.Task, c.Source.Addr()) }); i >= 0 {
			from.Name = guarded[i].Task.Name
			if guarded[i].ServiceName != "" {
				from = policy.Peer{Kind: policy.Service, Name: guarded[i].ServiceName}
			}
		}
		d.cfg.RecordMetadata(from, c.Destination)
	}
}

func hasAddr(t swarm.Task, a netip.Addr) bool {
	return slices.ContainsFunc(t.NetworksAttachments, func(at swarm.NetworkAttachment) bool {
		return slices.ContainsFunc(at.Addresses, func(p netip.Prefix) bool { return p.Addr() == a })
	})
}
