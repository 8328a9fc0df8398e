package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/forward/forwardapi"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

const (
	// retryAfter is the pause after all tasks were tried.
	retryAfter = 200 * time.Millisecond
	// refusalTime is how long all tasks must refuse before a connection fails. A task may have just started or crashed.
	refusalTime = 3 * time.Second
	// shortID is the length of the IDs in lists. A name such as db must not select a service whose ID begins like that.
	shortID = 12
)

// task is a task that can get connections.
type task struct {
	id, name string
	slot     int
	node     *store.Node
	// primaryOf is the ID of its service if it was chosen for being the primary.
	primaryOf string
}

// connect opens a stream to a healthy task, if possible to the one with the preferred ID. It waits for one for forwardapi.ConnectTimeout.
// A service that may sleep has the time wakeTime instead.
func connect(
	ctx context.Context, c member.Control, to forwardapi.Target, preferred string, wakeTime time.Duration,
) (net.Conn, task, error) {
	patience := cmp.Or(wakeTime, forwardapi.ConnectTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf("not reached within %v", patience))
	defer cancel()
	for refusedSince := time.Now(); ; {
		s, tasks, err := find(ctx, c, to.Name)
		if err != nil {
			return nil, task{}, err
		}
		if len(tasks) == 0 && primary.Used(s) && s.Primary.Task == "" {
			return nil, task{}, fault.New(http.StatusBadGateway, "service %s has no primary at the moment", s.Spec.Name)
		}
		if i := slices.IndexFunc(tasks, func(t task) bool { return t.id == preferred }); i > 0 {
			tasks[0], tasks[i] = tasks[i], tasks[0]
		}
		conn, t, err := dialAny(ctx, c.Nodes(), tasks, to.Port)
		if err == nil {
			return conn, t, nil
		}
		if !isRefusal(err) {
			refusedSince = time.Now()
		}
		if time.Since(refusedSince) >= refusalTime || !tick.Sleep(ctx, retryAfter) {
			return nil, task{}, fault.New(http.StatusBadGateway, "%v", err)
		}
	}
}

// closeWhenDemoted closes a connection to a primary when the task is none any more, or when ctx ends.
func closeWhenDemoted(ctx context.Context, state *store.Store, t task, conn net.Conn) {
	defer conn.Close()
	_ = state.Await(ctx, func(v *store.View) bool { // it fails only with ctx
		s := v.Service(t.primaryOf)
		return primary.Used(s) && s.Primary.Task != t.id
	})
}

// dialAny tries tasks in their order. Its error is a refusal only if all have refused.
func dialAny(ctx context.Context, nodes http.RoundTripper, tasks []task, port uint16) (net.Conn, task, error) {
	failure := errors.New("no task is running and healthy: meshctl service ps shows the reason")
	for i, t := range tasks {
		conn, err := dial(ctx, nodes, t, port)
		if err == nil {
			return conn, t, nil
		}
		if i == 0 || isRefusal(failure) && !isRefusal(err) && ctx.Err() == nil {
			failure = fmt.Errorf("task %s on node %s: %w", t.name, t.node.Hostname(), err)
		}
	}
	return nil, task{}, failure
}

// find returns the service of SERVICE or SERVICE.SLOT, and its healthy tasks by slot. It returns an error if there is no such service or slot.
func find(ctx context.Context, c member.Control, name string) (s *store.Service, tasks []task, err error) {
	look := func(v *store.View) { s, tasks, err = healthyTasks(v, name, access.UserOf(ctx)) }
	if c.Store().View(look); err != nil && member.Barrier(ctx, c) == nil { // this manager may lag, or may have just started
		c.Store().View(look)
	}
	return s, tasks, err
}

func healthyTasks(v *store.View, name string, u access.User) (*store.Service, []task, error) {
	s, slot, err := resolve(v, name)
	if err == nil && u.Restricted() {
		err = allow.Confined(v, s)
	}
	if err != nil {
		return nil, nil, err
	}
	replicated := s.Spec.Mode.Replicated
	exists := slot == 0 || replicated != nil && replicated.Replicas != nil && uint64(slot) <= *replicated.Replicas
	var out []task
	var primaryOf string
	if slot == 0 && primary.Used(s) {
		primaryOf = s.ID
	}
	for _, t := range v.TasksOfService(s.ID) {
		if slot != 0 && t.Slot != slot || t.Hook() || primaryOf != "" && t.ID != s.Primary.Task {
			continue
		}
		exists = true // scaling down leaves gaps between slots
		n := v.Node(t.NodeID)
		if !s.Asleep() && tasklife.Serves(t) && tasklife.Wanted(t) && n != nil && n.Status.State != swarm.NodeStateDown {
			out = append(out, task{t.ID, tasklife.Name(v, t), t.Slot, n, primaryOf})
		}
	}
	if !exists {
		return nil, nil, fault.New(http.StatusNotFound, "service %s has no slot %d", s.Spec.Name, slot)
	}
	slices.SortFunc(out, func(a, b task) int { return cmp.Or(a.slot-b.slot, cmp.Compare(a.name, b.name)) })
	return s, out, nil
}

// resolve returns the service and the slot that a name stands for. The slot is zero for any. A service named db.2 hides slot 2 of db.
func resolve(v *store.View, name string) (*store.Service, int, error) {
	if s := service(v, name); s != nil {
		return s, 0, nil
	}
	if i := strings.LastIndexByte(name, '.'); i > 0 {
		slot, err := strconv.Atoi(name[i+1:])
		if s := service(v, name[:i]); s != nil && err == nil && slot > 0 {
			return s, slot, nil
		}
	}
	return nil, 0, fault.NotFound("service", name)
}

// service returns the service with a name or an ID, or nil if there is none.
func service(v *store.View, ref string) *store.Service {
	if len(ref) < shortID {
		return v.ServiceByName(ref)
	}
	s, _ := lookup.Service(v, ref)
	return s
}
