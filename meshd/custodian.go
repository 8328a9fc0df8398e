package meshd

import (
	"context"
	"fmt"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/compose"
	"github.com/meshd/meshd/meshd/membership"
)

// custodian connects the removals of volumes through the API with the agent, which exists only while the node is in a swarm.
type custodian struct {
	membership *membership.Membership
	runner     *compose.Machine
}

// ProtectedVolumes implements engine.Custodian.
func (c custodian) ProtectedVolumes(ctx context.Context, named bool) (names []string, err error) {
	switch n, state := c.membership.Node(), c.membership.Status().State; {
	case named && n != nil:
		names, err = n.Agent.ProtectedVolumes(ctx)
	case named && member.InSwarm(state):
		err = fmt.Errorf("the state of this node is %q", state)
	}
	return append(names, c.runner.SparedVolumes()...), err
}

// GiveUpVolume implements engine.Custodian.
func (c custodian) GiveUpVolume(ctx context.Context, name string, remove func() bool) bool {
	if n := c.membership.Node(); n != nil {
		return n.Agent.GiveUpVolume(ctx, name, func() bool { return c.runner.Projects.GiveUpVolume(name, remove) })
	}
	remove()
	return false
}

// DirectoryUser implements engine.Custodian.
func (c custodian) DirectoryUser(ctx context.Context, name string) string {
	return c.runner.DirectoryUser(ctx, name)
}
