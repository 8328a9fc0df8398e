package importer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// Mover executes plans.
type Mover struct {
	// From is the API of the Docker swarm, To that of the new cluster.
	From, To client.APIClient
	// RegistryAuth returns the credentials for the registry of an image, encoded for a request. It is optional.
	RegistryAuth func(image string) (string, error)
	// LaggingNodes returns the nodes that do not yet route traffic to all tasks of the new cluster.
	LaggingNodes func(context.Context) ([]string, error)
	// AdoptVolumes tells the new cluster which node has the volumes of each slot of a service. Other nodes may have stale copies.
	AdoptVolumes func(context.Context, swarm.ServiceSpec, map[int]string) error
	// Timeout is the timeout for each wait, such as for a service to start or stop.
	Timeout time.Duration
	// Logf prints a progress message.
	Logf func(format string, args ...any)
}

// Move creates the plan's objects and services in the new cluster. Services that depend on each other move as a group. If one of
// them fails to start, its group is reverted. Groups that have already moved stay.
func (m Mover) Move(ctx context.Context, p Plan) error {
	if err := m.createObjects(ctx, p); err != nil {
		return err
	}
	ids, err := m.ids(ctx)
	if err != nil {
		return err
	}
	groups := map[int][]Service{}
	var order []int
	for _, s := range p.Services {
		if !s.moves() {
			continue
		}
		if groups[s.group] == nil {
			order = append(order, s.group)
		}
		ids.insert(&s.Spec)
		groups[s.group] = append(groups[s.group], s)
	}
	for _, g := range order {
		if err := m.moveGroup(ctx, groups[g]); err != nil {
			return err
		}
	}
	return nil
}

const (
	// minRevertTimeout is the least timeout of a wait after a failed move. A Timeout that was too short for the move must not leave
	// the services stopped in both clusters.
	minRevertTimeout = time.Minute
	// waitsPerRevert is the number of waits in startOld.
	waitsPerRevert = 3
)

// moveGroup moves a group of services. StopFirst services go first, because the others may need them to start.
func (m Mover) moveGroup(ctx context.Context, services []Service) error {
	slices.SortStableFunc(services, func(a, b Service) int { return int(b.Strategy) - int(a.Strategy) })
	last := slices.IndexFunc(services, func(s Service) bool { return s.Strategy != StopFirst })
	if last < 0 {
		last = len(services)
	}
	var err error
	for _, part := range [][]Service{services[:last], services[last:]} {
		if err == nil && len(part) > 0 {
			err = m.start(ctx, part)
		}
	}
	if err == nil {
		return nil
	}
	m.Logf("taking back %s, because: %v", Names(services), err)
	m.Timeout = max(m.Timeout, minRevertTimeout)
	back, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTime+time.Duration(len(services))*waitsPerRevert*m.Timeout)
	defer cancel()
	if backErr := m.revert(back, services); backErr != nil {
		return fmt.Errorf("%w; going back failed as well: %w", err, backErr)
	}
	return fmt.Errorf("%w; the Docker swarm runs %s as before", err, Names(services))
}

// Names returns the names of services, separated by commas.
func Names(services []Service) string {
	var out []string
	for _, s := range services {
		out = append(out, s.Name())
	}
	return strings.Join(out, ", ")
}

// start stops the StopFirst services in the Docker swarm, creates all services in the new cluster, and waits until they run.
func (m Mover) start(ctx context.Context, services []Service) error {
	began := time.Now()
	for _, s := range services {
		if s.Strategy == StopFirst && len(s.slots) > 0 {
			if err := m.AdoptVolumes(ctx, s.Spec, s.slots); err != nil {
				return fmt.Errorf("record the volumes of service %s: %w", s.Name(), err)
			}
		}
		if s.Strategy == StopFirst {
			m.Logf("%s: stops in the Docker swarm", s.Name())
			if err := m.stopOld(ctx, s); err != nil {
				return fmt.Errorf("stop service %s in the Docker swarm: %w", s.Name(), err)
			}
		}
	}
	for _, s := range services {
		if s.Strategy == StopFirst {
			if err := m.waitStopped(ctx, m.From, s.Old.ID); err != nil {
				return fmt.Errorf("service %s has not stopped in the Docker swarm: %w", s.Name(), err)
			}
		}
	}
	ids := map[string]string{}
	for _, s := range services {
		o := client.ServiceCreateOptions{Spec: s.Spec}
		var err error
		if m.RegistryAuth != nil {
			o.EncodedRegistryAuth, err = m.RegistryAuth(s.Spec.TaskTemplate.ContainerSpec.Image)
		}
		if err != nil {
			return fmt.Errorf("credentials for the image of service %s: %w", s.Name(), err)
		}
		created, err := m.To.ServiceCreate(ctx, o)
		if err != nil {
			return fmt.Errorf("create service %s: %w", s.Name(), err)
		}
		ids[s.Name()] = created.ID
	}
	for _, s := range services {
		if err := m.waitRunning(ctx, m.To, ids[s.Name()], s.wanted()); err != nil {
			return fmt.Errorf("service %s does not start: %w", s.Name(), err)
		}
		paused := ""
		if s.Strategy == StopFirst {
			paused = fmt.Sprintf(", after a pause of %s", time.Since(began).Round(100*time.Millisecond))
		}
		m.Logf("%s: runs here%s", s.Name(), paused)
	}
	return nil
}

// wanted returns how many tasks must run in the new cluster: as many as in the Docker swarm. For a global service, nodes without
// meshd do not count.
func (s Service) wanted() int {
	if s.Spec.Mode.Global == nil {
		return s.running
	}
	n := 0
	for _, on := range s.nodes {
		if on.target != nil {
			n++
		}
	}
	return n
}

// stopOld stops the tasks of a service in the Docker swarm, and saves the state needed to restore them in stoppedLabel.
func (m Mover) stopOld(ctx context.Context, s Service) error {
	return update(ctx, m.From, s.Old.ID, func(now swarm.Service) (swarm.ServiceSpec, error) {
		if was, err := stoppedState(now); was != nil || err != nil {
			return now.Spec, err
		}
		was := stopped{Running: s.running}
		if now.Spec.Mode.Replicated != nil {
			was.Replicas = now.Spec.Mode.Replicated.Replicas
		}
		for _, n := range s.nodes {
			was.Nodes = append(was.Nodes, n.old.ID)
		}
		return stoppedSpec(now.Spec, was)
	})
}

// update changes a service. It retries on version conflicts.
func update(ctx context.Context, api client.APIClient, id string, change func(swarm.Service) (swarm.ServiceSpec, error)) error {
	for try := 1; ; try++ {
		now, err := api.ServiceInspect(ctx, id, client.ServiceInspectOptions{})
		if err != nil {
			return err
		}
		next, err := change(now.Service)
		if err != nil {
			return err
		}
		_, err = api.ServiceUpdate(ctx, id, client.ServiceUpdateOptions{Version: now.Service.Version, Spec: next})
		if err == nil || try == 5 || !strings.Contains(err.Error(), "out of sequence") {
			return err
		}
	}
}
