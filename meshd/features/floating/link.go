package floating

import (
	"context"
	"net/netip"

	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/floating/announce"
	"github.com/meshd/meshd/overlay/floating/elect"
)

// link carries out the decisions of the election.
type link struct{ *Controller }

// Sense implements elect.Link. A holder does not need its hook any more, so replacing that file moves nothing.
func (k link) Sense(a floating.Address) elect.Sense {
	k.mu.Lock()
	l := k.local[a.ID]
	k.mu.Unlock()
	s := k.host.Sense(a)
	switch serves, known := k.cfg.Dataplane.Serves(a.Addr); {
	case l.Served:
		s.Outdated = known && !serves
	case serves:
		k.Wake()
	default:
		s.Unready = true
	}
	if l.hookErr != nil && s.Problem == "" {
		if _, mode, _ := k.host.Locate(a.ID); mode != announce.Answering {
			s.Problem = l.hookErr.Error()
		}
	}
	return s
}

// Probe implements elect.Link.
func (k link) Probe(a floating.Address, p elect.Probe) { k.host.Probe(a, p) }

// Prepare implements elect.Link.
func (k link) Prepare(ctx context.Context, a floating.Address, from string) error {
	if k.cfg.Carrier == nil {
		return nil
	}
	return k.cfg.Carrier.Prepare(ctx, a.Addr, from)
}

// Take implements elect.Link. The kernel gets the address first, since clients may arrive before a hook returns.
func (k link) Take(ctx context.Context, a floating.Address, _ string) error {
	if k.cfg.Carrier != nil {
		k.cfg.Carrier.Take(a.Addr)
	}
	if err := k.host.Answer(a); err != nil || a.Hook == "" {
		return err
	}
	place, _, _ := k.host.Locate(a.ID)
	return k.cfg.Hooks.Run(ctx, a.Hook, a.HookTime(), "MESHD_ADDRESS="+a.Addr.String(), "MESHD_INTERFACE="+place.Device.Name, "MESHD_NODE_ID="+k.cfg.NodeID)
}

// Release implements elect.Link.
func (k link) Release(_ context.Context, a floating.Address, to string) error {
	defer k.Wake()
	k.release(a.Addr, to)
	return k.host.Withdraw(a, k.draining(a.Addr))
}

func (k *Controller) release(a netip.Addr, to string) {
	if k.cfg.Carrier != nil {
		k.cfg.Carrier.Release(a, to)
	}
}

func (k *Controller) draining(a netip.Addr) bool {
	return k.cfg.Carrier != nil && k.cfg.Carrier.Draining(a)
}
