package meshd

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/agent"
)

// ledger knows where the data of each volume is, without meshd's records. Each write replaces a token in the volume by a new one. So
// only the copy with the last token has all the data, unlike an empty, a foreign or an outdated one.
type ledger struct {
	mu     sync.Mutex
	writes int
	// last has the token of each volume. There is none while the operator lets tasks start on any data.
	last   map[string]string
	starts []writerStart
}

// writerStart is what a task that writes has found at its start.
type writerStart struct {
	task              agent.Task
	host, found, want string
	// beside has the tasks that were running on the node.
	beside []agent.Task
}

const tokenFile = "token"

func tokenIn(root, name string) string {
	token, _ := os.ReadFile(filepath.Join(dataDir(root, name), tokenFile))
	return string(token)
}

func (l *ledger) token(name string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last[name]
}

func (l *ledger) setToken(name, token string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last[name] = token
}

// isIn reports whether the directory of an engine has the data of a volume.
func (l *ledger) isIn(root, name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last[name] != "" && l.last[name] == tokenIn(root, name)
}

func (l *ledger) write(h *simHost, name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writes++
	next := fmt.Sprint("write ", l.writes, " on ", h.name)
	if l.last[name] != "" && l.last[name] == tokenIn(h.root(), name) {
		l.last[name] = next
	}
	if err := os.WriteFile(filepath.Join(dataDir(h.root(), name), tokenFile), []byte(next), 0o600); err != nil {
		h.t.Errorf("a running task has lost its volume: %v", err)
	}
}

func (l *ledger) start(h *simHost, t agent.Task) {
	if m := mountOf(t.Task.Spec); !m.ReadOnly {
		l.mu.Lock()
		l.starts = append(l.starts, writerStart{t, h.name, tokenIn(h.root(), m.Source), l.last[m.Source], h.alive()})
		l.mu.Unlock()
		l.write(h, m.Source)
	}
}

func (l *ledger) takeStarts() (out []writerStart) {
	l.mu.Lock()
	defer l.mu.Unlock()
	out, l.starts = l.starts, nil
	return out
}

// checkStarts checks what must hold at any time: a single replica starts only on its data, and never beside another process of its program.
func (o *operator) checkStarts() {
	for _, s := range o.ledger.takeStarts() {
		several := !s.task.Task.CreatedAt.After(o.lastSeveral[s.task.Task.ServiceID])
		if !several && s.want != "" && s.found != s.want {
			o.fail("other data: %s (%s) has started on %s with %q, want %q", s.task.ServiceName, s.task.Task.ID, s.host, s.found, s.want)
		}
		for _, t := range s.beside {
			if programOf(t.Task.Spec) == programOf(s.task.Task.Spec) && (!several || t.ServiceName != s.task.ServiceName) {
				o.fail("two writers: %s (%s) has started on %s beside %s (%s)", s.task.ServiceName, s.task.Task.ID, s.host, t.ServiceName, t.Task.ID)
			}
		}
	}
}

// settle waits until the cluster has been as it should be for longer than a restart takes.
func (o *operator) settle() {
	began := time.Now()
	for good := 0; good < 4; good++ {
		o.pause(2 * time.Second)
		if err := errors.Join(o.verify(dbVolume), o.verify(sharedVolume)); err != nil {
			if good = -1; time.Since(began) > 10*time.Minute {
				o.fail("%v", err)
			} else if time.Since(began) > time.Minute && errors.Is(err, errSplit) {
				o.joinSplit()
			}
		}
	}
	for _, name := range stackVolumes {
		o.account(name)
	}
	o.destroyed = false
}

// account fails the test if data has vanished by itself. If a volume could start afresh, the data that it now has counts from here on.
func (o *operator) account(name string) {
	for _, s := range o.usersOf(name) {
		if on := o.runningOn(s); o.ledger.token(name) == "" && ownsData(s) && len(on) > 0 {
			o.ledger.setToken(name, tokenIn(on[0].host.root(), name))
		}
	}
	i := slices.IndexFunc(o.workers(), func(n *simNode) bool {
		return (o.ledger.isIn(n.host.root(), name) || o.ledger.isIn(n.host.hidden(), name)) && !o.superseded(n, name)
	})
	if i >= 0 {
		if !o.exists[name] || i != o.lastHome[name] {
			o.tell("  the data of %s is on %s", name, o.workers()[i].name)
		}
		o.lastHome[name] = i
	} else if o.exists[name] && !o.destroyed {
		o.fail("data deleted: no node has %q of %s", o.ledger.token(name), name)
	}
	o.exists[name], o.lastNode[name] = i >= 0, cmp.Or(o.holder(name), o.lastNode[name])
}

// verify returns an error unless the services with a volume run together on its data, or have a reason not to and say so.
func (o *operator) verify(name string) error {
	users, fresh := o.usersOf(name), o.ledger.token(name) == ""
	var together *simNode
	for _, s := range users {
		on := o.runningOn(s)
		if err := o.verifyCount(s, len(on), users); err != nil {
			return err
		}
		for _, n := range on {
			switch {
			case ownsData(s) && !fresh && !o.ledger.isIn(n.host.root(), name):
				return fmt.Errorf("other data: %s runs on %s with %q, want %q", s.Spec.Name, n.name, tokenIn(n.host.root(), name), o.ledger.token(name))
			case name == sharedVolume && o.owned(name) && (together != nil && n != together || !fresh && !o.ledger.isIn(n.host.root(), name)):
				return fmt.Errorf("%w: %s runs on %s, with another copy of %s than its owner", errSplit, s.Spec.Name, n.name, name)
			}
			together = n
		}
	}
	if home := o.holder(name); home != nil && home.isUp() && o.drained[home] {
		if _, left := o.nodes[0].call(o.ctx(), http.MethodGet, "/mesh/remains/"+home.id, nil, nil); !strings.Contains(left, `"`+name+`"`) {
			return fmt.Errorf("left behind: the drain of %s does not mention %s: %s", home.name, name, left)
		}
	}
	return nil
}

var errSplit = errors.New("split")

// owned reports whether a volume has data of a single replica. A service that waits for its former name to be removed has none.
func (o *operator) owned(name string) bool {
	users := o.usersOf(name)
	return slices.ContainsFunc(users, func(s swarm.Service) bool {
		waits := slices.ContainsFunc(users, func(r swarm.Service) bool {
			return r.CreatedAt.Before(s.CreatedAt) && programOf(r.Spec.TaskTemplate) == programOf(s.Spec.TaskTemplate)
		})
		return ownsData(s) && (o.ledger.token(name) != "" && !waits || len(o.runningOn(s)) > 0)
	})
}

func (o *operator) noteSeparate() {
	for _, s := range o.usersOf(sharedVolume) {
		for _, n := range o.runningOn(s) {
			if !mountOf(s.Spec.TaskTemplate).ReadOnly && !o.owned(sharedVolume) {
				o.separate[n.host] = true
			}
		}
	}
}

// joinSplit gives up the copies that several replicas have filled for themselves. meshd must not take a task from those unasked.
func (o *operator) joinSplit() {
	for _, n := range o.workers() {
		if o.separate[n.host] && n != o.lastNode[sharedVolume] {
			delete(o.separate, n.host)
			o.tell("volume release %s --node %s", sharedVolume, n.name)
			o.send(http.MethodPost, "/mesh/volumes/"+sharedVolume+"/release?node="+n.id, nil, nil)
		}
	}
}

// verifyCount returns an error if a service has too many tasks, or too few without a reason.
func (o *operator) verifyCount(s swarm.Service, running int, users []swarm.Service) error {
	if running == replicasOf(s) {
		return nil
	}
	name := mountOf(s.Spec.TaskTemplate).Source
	fresh, home := o.ledger.token(name) == "", o.holder(name)
	allFit := !slices.ContainsFunc(o.workers(), func(n *simNode) bool { return !o.fit(n) })
	why := o.reasons(s)
	// After a rename without a prune, writers may wait until the operator has removed one of the two names.
	renamed := slices.ContainsFunc(users, func(r swarm.Service) bool {
		twin := func(t swarm.Service) bool {
			return t.ID != r.ID && programOf(t.Spec.TaskTemplate) == programOf(r.Spec.TaskTemplate)
		}
		return r.ID != s.ID && slices.ContainsFunc(users, twin) && strings.Contains(why, "service "+r.Spec.Name+" ")
	})
	switch {
	case running > replicasOf(s), !renamed && (home != nil && o.fit(home) || fresh && o.afresh[name] && allFit):
		return fmt.Errorf("not converged: %s runs %d of %d tasks: %q", s.Spec.Name, running, replicasOf(s), why)
	case why == "":
		return fmt.Errorf("silent: %s does not say why it waits", s.Spec.Name)
	case !renamed && allFit && !strings.Contains(why, "meshctl volume release "+name):
		return fmt.Errorf("no way out: the data of %s is gone, but it says %q", s.Spec.Name, why)
	}
	return nil
}

// reasons returns the errors of the tasks of a service that wait, or have just been rejected.
func (o *operator) reasons(s swarm.Service) (out string) {
	var tasks []swarm.Task
	o.expect(http.StatusOK, http.MethodGet, "/tasks"+filterQuery("service", s.ID), nil, &tasks)
	for _, t := range tasks {
		wanted := t.DesiredState == swarm.TaskStateRunning || t.DesiredState == swarm.TaskStateReady
		if wanted || t.Status.State == swarm.TaskStateRejected && time.Since(t.Status.Timestamp) < time.Minute {
			out += t.Status.Err
		}
	}
	return out
}

// holder returns the node whose engine has the data of a volume, or nil.
func (o *operator) holder(name string) *simNode {
	for _, n := range append([]*simNode{o.home(name)}, o.workers()...) {
		if o.ledger.isIn(n.host.root(), name) && !o.superseded(n, name) {
			return n
		}
	}
	return nil
}

// superseded reports whether meshd says that a move has replaced a copy. Until the next write, both have the same token. If it says so
// of the only one, the data counts as deleted.
func (o *operator) superseded(n *simNode, name string) bool {
	var all []volumesapi.Volume
	o.expect(http.StatusOK, http.MethodGet, "/mesh/volumes", nil, &all)
	return slices.ContainsFunc(all, func(v volumesapi.Volume) bool { return v.Name == name && v.NodeID == n.id && v.Invalid })
}

// home returns the machine that last had the data of a volume, or its replacement.
func (o *operator) home(name string) *simNode { return o.workers()[o.lastHome[name]] }

func (o *operator) fit(n *simNode) bool { return n.isUp() && !o.drained[n] && !n.host.full.Load() }

// runningOn returns the node of each running container of a service. It leaves out nodes without a daemon.
func (o *operator) runningOn(s swarm.Service) (out []*simNode) {
	for _, n := range o.workers() {
		for _, t := range n.engine.alive() {
			if n.isUp() && t.Task.ServiceID == s.ID {
				out = append(out, n)
			}
		}
	}
	return out
}

// usersOf returns the replicated services with a volume.
func (o *operator) usersOf(name string) []swarm.Service {
	return slices.DeleteFunc(slices.Clone(o.deployed), func(s swarm.Service) bool {
		return s.Spec.Mode.Replicated == nil || mountOf(s.Spec.TaskTemplate).Source != name
	})
}

func replicasOf(s swarm.Service) int { return int(*s.Spec.Mode.Replicated.Replicas) }

func ownsData(s swarm.Service) bool {
	return replicasOf(s) <= 1 && !mountOf(s.Spec.TaskTemplate).ReadOnly
}
