package databases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// awaitRecovery waits until the next fault may begin: all nodes are ready, and PostgreSQL and etcd accept writes unless they wait for a slow shutdown.
// Redis may need longer, because its writes count only while all three servers run.
func (d *drill) awaitRecovery() bool {
	writing := slices.DeleteFunc([]string{"postgres", "etcd"}, func(stack string) bool {
		return slices.ContainsFunc(d.shutdowns, func(s shutdown) bool { return s.service.stack == stack && s.lasts() })
	})
	return d.eventually("all nodes are ready", d.nodesReady) && d.awaitWrites(writing)
}

// check waits until everything is healthy, and checks the data.
func (d *drill) check() {
	began := time.Now()
	d.resuming.Wait()
	d.shutdowns = nil
	_ = d.eventually("all services run", d.converged) && d.awaitWrites(stacks) && d.eventually("the Sentinels agree", d.sentinelsAgree)
	d.eventually("each member has all acknowledged keys", d.keysPresent(d.acknowledged()))
	keys := d.acknowledged()
	d.t.Logf("checked after %.0fs; acknowledged writes: PostgreSQL %d, Redis %d, etcd %d",
		time.Since(began).Seconds(), len(keys["postgres"]), len(keys["redis"]), len(keys["etcd"]))
}

func (d *drill) nodesReady(ctx context.Context) error {
	for _, asked := range d.nodes {
		list, err := asked.meshd.NodeList(ctx, client.NodeListOptions{})
		if err != nil {
			return err
		}
		for _, n := range list.Items {
			if n.Status.State != swarm.NodeStateReady {
				return fmt.Errorf("%s is %s", n.Description.Hostname, n.Status.State)
			}
		}
	}
	return nil
}

// converged returns an error unless each service has all its tasks, no further container, and no update in progress.
func (d *drill) converged(ctx context.Context) error {
	list, err := d.nodes[nodes[0]].meshd.ServiceList(ctx, client.ServiceListOptions{Status: true})
	if err != nil {
		return err
	}
	var errs []error
	for _, s := range list.Items {
		running, err := d.containers(ctx, s.Spec.Name)
		if err != nil {
			return err
		}
		if want := s.ServiceStatus.DesiredTasks; s.ServiceStatus.RunningTasks != want || uint64(len(running)) != want {
			errs = append(errs, fmt.Errorf("%s has %d running tasks and %d containers, want %d", s.Spec.Name, s.ServiceStatus.RunningTasks, len(running), want))
		}
		if s.UpdateStatus != nil && s.UpdateStatus.State == swarm.UpdateStateUpdating {
			errs = append(errs, fmt.Errorf("%s is updating", s.Spec.Name))
		}
	}
	return errors.Join(errs...)
}

// awaitWrites waits until each of the databases has acknowledged a further write.
func (d *drill) awaitWrites(stacks []string) bool {
	before := d.acknowledged()
	return d.eventually("the databases accept writes", func(context.Context) error {
		now := d.acknowledged()
		if idle := slices.DeleteFunc(slices.Clone(stacks), func(s string) bool { return len(now[s]) > len(before[s]) }); len(idle) > 0 {
			return fmt.Errorf("no write to %v", idle)
		}
		return nil
	})
}

// sentinelsAgree returns an error unless all Sentinels name the same master and could fail it over.
func (d *drill) sentinelsAgree(ctx context.Context) error {
	masters, err := d.askAll(ctx, sentinels, "sh", "-c",
		"redis-cli -e -p 26379 sentinel ckquorum main >&2 && redis-cli -e -p 26379 sentinel get-master-addr-by-name main")
	if err != nil {
		return err
	}
	distinct := map[string]bool{}
	for _, master := range masters {
		distinct[master] = true
	}
	if len(distinct) != 1 {
		return fmt.Errorf("their masters are %q", masters)
	}
	return nil
}

// askAll runs a command in each task of a service, and returns the output by task. It is an error if a task is missing.
func (d *drill) askAll(ctx context.Context, s service, command ...string) (map[string]string, error) {
	running, err := d.containers(ctx, s.name)
	if len(running) != s.replicas {
		err = errors.Join(err, fmt.Errorf("%s has %d containers, want %d", s.name, len(running), s.replicas))
	}
	answers := map[string]string{}
	for _, c := range running {
		if out, failed := c.exec(ctx, command...); failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", c.name, failed))
		} else {
			answers[c.name] = out
		}
	}
	return answers, err
}
