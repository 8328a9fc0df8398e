package meshd

import (
	"context"
	"fmt"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/membership"
)

// custodian connects the removals of volumes through the API with the agent, which exists only while the node is in a swarm.
type custodian struct{ membership *membership.Membership }

// ProtectedVolumes implements engine.Custodian.
func (c custodian) ProtectedVolumes(ctx context.Context) ([]string, error) {
	if n := c.membership.Node(); n != nil {
		return n.Agent.ProtectedVolumes(ctx)
	}
	if state := c.membership.Status().State; member.InSwarm(state) {
		return nil, fmt.Errorf("the state of this node is %q", state)
	}
	return nil, nil
}

// GiveUpVolume implements engine.Custodian.
func (c custodian) GiveUpVolume(ctx context.Context, name string, remove func() bool) bool {
	if n := c.membership.Node(); n != nil {
		return n.Agent.GiveUpVolume(ctx, name, remove)
	}
	remove()
	return false
}
