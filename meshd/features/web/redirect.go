package web

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/routing"
	nftcalls "github.com/meshd/meshd/overlay/nft/calls"
)

const (
	// parallel is how many containers are changed at once. The kernel waits some milliseconds for each.
	parallel = 32
	// retryPause keeps a container whose rules cannot be written from slowing down every change.
	retryPause = 10 * time.Second
)

// RedirectConfig configures a Redirector.
type RedirectConfig struct {
	// Proxy is implemented by launch.Proxy.
	Proxy interface {
		Set(routing.State) error
		ServesCalls() bool
		Unserved() ([]string, error)
		Runs() bool
	}
	// Namespace returns the path of a task's network namespace, or "" if it has none.
	Namespace func(task string) string
	// File has the callees and callers for the next daemon. It need not survive a reboot.
	File string
	// Changed is called when Set or Resume should be called again.
	Changed func()
	Logger  *slog.Logger
}

// Redirector passes states on to the proxy, and redirects their callers. One goroutine calls Prepare, Set and Resume.
type Redirector struct {
	cfg RedirectConfig
	// saved is the state of an earlier daemon, until Set replaces it. revived says that the proxy has no more than that.
	saved   routing.State
	revived bool
	// served has the declared ports that the proxy knows, by virtual IP.
	served map[netip.Addr]map[uint16]string
	// unserved has the tasks in which the proxy cannot listen. They balance connections.
	unserved []string

	mu     sync.Mutex
	wanted map[string][]netip.AddrPort // by task; sorted
	held   map[string]*rules           // by task
}

// rules are those of one container.
type rules struct {
	namespace string
	calls     []netip.AddrPort
	// written is false if the container may have other calls. failed is when the last attempt failed, or zero.
	written bool
	failed  time.Time
}

// NewRedirector returns a Redirector that takes over the rules of an earlier one.
func NewRedirector(cfg RedirectConfig) *Redirector {
	r := &Redirector{cfg: cfg, held: map[string]*rules{}}
	_ = durable.ReadJSON(cfg.File, &r.saved) // most nodes have none
	for _, c := range r.saved.Callers {
		r.held[c.Task] = &rules{calls: c.Calls}
	}
	return r
}

// Resume replaces Set while no manager has sent a state. If the proxy has died, it starts one for the calls that are still redirected.
func (r *Redirector) Resume() error {
	if r.revived = r.saved.Needed() && (r.revived || !r.cfg.Proxy.Runs()); !r.revived {
		return nil
	}
	return r.set(r.saved)
}

// Prepare redirects the calls that policy is about to allow. A client that keeps trying would otherwise connect before Set, and stay
// with one task. Other new calls must wait until the proxy knows them, because they work already.
func (r *Redirector) Prepare(callers []routing.Caller) {
	r.mu.Lock()
	defer r.mu.Unlock()
	more := false
	for _, c := range callers {
		known := slices.DeleteFunc(slices.Clone(c.Calls), func(to netip.AddrPort) bool { return r.served[to.Addr()][to.Port()] == "" })
		if len(common(known, r.wanted[c.Task])) < len(known) && r.locate(c.Task) != "" {
			r.wanted[c.Task], more = known, true
		}
	}
	if more {
		r.change(func(_, wanted []netip.AddrPort) []netip.AddrPort { return wanted })
	}
}

// Set applies a state whose callers have sorted calls and no namespaces. The proxy knows a destination for as long as it is redirected.
// Errors in containers are only logged, since a container can break its own rules.
func (r *Redirector) Set(s routing.State) error {
	r.saved = routing.State{}
	return r.set(s)
}

func (r *Redirector) set(s routing.State) error {
	running := r.withdraw(s.Callers)
	unsaved := r.save(s)
	s.Callers = running
	err := errors.Join(unsaved, r.cfg.Proxy.Set(s))
	r.served = map[netip.Addr]map[uint16]string{}
	if !r.cfg.Proxy.ServesCalls() {
		r.withdraw(nil)
	} else if err == nil {
		for _, c := range s.Callees {
			r.served[c.VIP] = c.Protocols
		}
		if len(running) > 0 {
			r.unserved, _ = r.cfg.Proxy.Unserved() // calls wait for a proxy that has just died
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.change(func(_, wanted []netip.AddrPort) []netip.AddrPort { return wanted })
	}
	return err
}

func (r *Redirector) save(s routing.State) error {
	if len(s.Callees) == 0 {
		return os.RemoveAll(r.cfg.File)
	}
	text, err := json.Marshal(routing.State{Callees: s.Callees, Callers: s.Callers})
	if err != nil {
		return err
	}
	return durable.ReplaceUnsynced(r.cfg.File, text)
}

// withdraw ends all redirects but those of callers, and returns the callers that have a namespace.
func (r *Redirector) withdraw(callers []routing.Caller) (running []routing.Caller) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wanted = map[string][]netip.AddrPort{}
	for _, c := range callers {
		r.wanted[c.Task] = c.Calls
		if c.Namespace = r.locate(c.Task); c.Namespace != "" {
			running = append(running, c)
		}
	}
	for task, h := range r.held {
		if r.wanted[task] == nil && (h.written && len(h.calls) == 0 || r.locate(task) == "") {
			delete(r.held, task)
		}
	}
	r.change(common)
	return running
}

// common returns the calls that both lists have.
func common(held, wanted []netip.AddrPort) []netip.AddrPort {
	return slices.DeleteFunc(slices.Clone(held), func(call netip.AddrPort) bool {
		_, found := slices.BinarySearchFunc(wanted, call, netip.AddrPort.Compare)
		return !found
	})
}

// locate returns the namespace of a task, and notes it in r.held.
func (r *Redirector) locate(task string) string {
	path := r.cfg.Namespace(task)
	switch h := r.held[task]; {
	case path == "":
		delete(r.held, task)
	case h == nil:
		r.held[task] = &rules{namespace: path, written: true}
	case h.namespace != path:
		*h = rules{namespace: path, calls: h.calls}
	}
	return path
}

// change gives each container the calls that next returns, unless it has them.
func (r *Redirector) change(next func(held, wanted []netip.AddrPort) []netip.AddrPort) {
	var g errgroup.Group
	g.SetLimit(parallel)
	for task, h := range r.held {
		calls := next(h.calls, r.wanted[task])
		if slices.Contains(r.unserved, task) {
			calls = nil
		}
		if !slices.Equal(calls, h.calls) || !h.written && time.Since(h.failed) > retryPause {
			g.Go(func() error { r.write(task, h, calls); return nil })
		}
	}
	_ = g.Wait()
}

func (r *Redirector) write(task string, h *rules, calls []netip.AddrPort) {
	ns, err := os.Open(h.namespace)
	if err == nil {
		defer ns.Close()
		err = nftcalls.Redirect(ns, calls, routing.CallPort)
	}
	if h.calls, h.written = calls, err == nil; h.written {
		h.failed = time.Time{}
		return
	}
	if h.failed.IsZero() {
		r.cfg.Logger.Warn("cannot redirect the calls of a container", "task", task, "error", err)
	}
	h.failed = time.Now()
}

// NamespaceChanged implements attach.Watcher. A new container is redirected at once, and its calls wait until the proxy listens there.
// The proxy must also hear of one that has ended, since its listener keeps the namespace alive.
func (r *Redirector) NamespaceChanged(task string) {
	r.mu.Lock()
	calls := r.wanted[task]
	if len(calls) > 0 && r.locate(task) != "" {
		r.write(task, r.held[task], calls)
	}
	r.mu.Unlock()
	if len(calls) > 0 {
		r.cfg.Changed()
	}
}

// Redirects reports whether a task's connections to a destination go to the proxy.
func (r *Redirector) Redirects(task string, to netip.AddrPort) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.held[task]
	return h != nil && h.written && slices.Contains(h.calls, to)
}
