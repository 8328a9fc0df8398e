package services

import (
	"cmp"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Where a stateless service names no order, its new tasks start first, and its last old task stays until they have run for the monitor
// time (keepsLastOld).

// givenConfig returns what the service has set for the running rollback, or else for updates.
func (c *cycle) givenConfig() swarm.UpdateConfig {
	given := c.service.Spec.UpdateConfig
	if c.rollingBack() {
		given = c.service.Spec.RollbackConfig
	}
	return *cmp.Or(given, &swarm.UpdateConfig{})
}

func (c *cycle) rollingBack() bool {
	s := c.service.UpdateStatus
	return s != nil && s.State == swarm.UpdateStateRollbackStarted
}

func (c *cycle) startsFirstByDefault() bool {
	return c.givenConfig().Order == "" && volumes.DefaultOrder(c.service) == swarm.UpdateOrderStartFirst
}

// mayOverlap reports whether a running task gets a successor beside it although the service has not asked for that. An image's volume may
// be empty until its task stops, as that of Redis.
func (c *cycle) mayOverlap(old *store.Task) bool { return old.Volumeless && c.startsFirstByDefault() }

// goesFirst reports whether t starts before the incumbent of its slot stops. One that takes over the files of that container, as in a
// restart of a project, does so only if the service asks for it.
func (c *cycle) goesFirst(s *slot, t *store.Task) bool {
	return c.startsFirst() || c.mayOverlap(s.incumbent) && t.Inherits == ""
}
