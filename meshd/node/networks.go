package node

import (
	"context"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/host/machine"
)

// networksPoll is how often the machine's networks are checked. A VPN often sets its routes after meshd has started.
const networksPoll = 30 * time.Second

// announceNetworks reports changes of the machine's networks to the managers, which keep new subnets away from them. told are those
// that they already have.
func (n *Node) announceNetworks(ctx context.Context, told string) error {
	return tick.Every(ctx, networksPoll, func() {
		if now := machine.Networks(); now != told {
			told = now
			n.Agent.Announce()
		}
	})
}
