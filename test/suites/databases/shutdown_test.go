package databases

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"time"

	"github.com/moby/moby/client"
)

// shutdown is a task that takes long to stop. Other faults continue in the meantime.
type shutdown struct {
	service service
	node    string
	length  time.Duration
	end     time.Time
}

func (s shutdown) long() bool  { return s.length > time.Minute }
func (s shutdown) lasts() bool { return time.Now().Before(s.end) }

// slowShutdown suspends the init process of a task, and replaces all tasks of its service. The database continues to write, and gets its stop signal
// only when init resumes.
func slowShutdown(among []service, least, most float64) func(*rand.Rand) fault {
	return func(rng *rand.Rand) fault {
		service, task, length := pick(rng, among), rng.IntN(len(nodes)), seconds(rng, least, most)
		return fault{fmt.Sprintf("shutdown of a task of %s that takes %v", service.name, length), func(d *drill) {
			s := shutdown{service: service, length: length}
			var pid int
			if !d.eventually("a task can be suspended", func(ctx context.Context) (err error) {
				s.node, pid, err = d.suspend(ctx, service.name, task)
				return err
			}) {
				return
			}
			d.replaceTasks(service.name, "--update-parallelism", "0")
			s.end = time.Now().Add(length)
			d.shutdowns = append(d.shutdowns, s)
			d.resuming.Go(func() { d.resume(s, pid) })
		}}
	}
}

// suspend stops the init process of a service's nth container, and returns its node and its process ID there.
func (d *drill) suspend(ctx context.Context, service string, n int) (node string, pid int, err error) {
	running, err := d.containers(ctx, service)
	if err != nil || len(running) == 0 {
		return "", 0, errors.Join(fmt.Errorf("%s is not running", service), err)
	}
	c := running[n%len(running)]
	inspected, err := c.node.engine.ContainerInspect(ctx, c.id, client.ContainerInspectOptions{})
	if err != nil || inspected.Container.State.Pid == 0 {
		return "", 0, errors.Join(fmt.Errorf("%s has ended", c.name), err)
	}
	pid = inspected.Container.State.Pid
	return c.node.Name, pid, d.signal(c.node.Name, pid, "STOP")
}

// resume lets the process continue at the end of its shutdown. Only a short shutdown may have ended earlier, by an outage of its node.
func (d *drill) resume(s shutdown, pid int) {
	select {
	case <-d.t.Context().Done():
	case <-time.After(time.Until(s.end)):
		if err := d.signal(s.node, pid, "CONT"); err != nil && s.long() {
			d.t.Errorf("the task of %s on %s was killed within its grace period: %v", s.service.name, s.node, err)
		}
	}
}

// signal does not use the engine, which may be restarting.
func (d *drill) signal(node string, pid int, name string) error {
	return d.lab.Exec(node, exec.Command("sh", "-c", fmt.Sprintf("kill -%s %d", name, pid)))
}
