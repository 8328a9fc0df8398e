// Package lookups enforces the network policy rules that allow DNS names. It records the addresses to which external
// names resolved for each task of a node, and allows connections to these addresses.
//
// A [Table] implements dns.Gate for the node's resolver (gate.go), and adds the allowed addresses to the node's policy
// filter (filter.go). It also records the lookups of tasks without a policy, so that their first rule does not close a
// connection that it allows.
//
// # Limits
//
//   - The lookups of a task without a policy do not survive a crash of meshd. The task's first rule then closes its
//     connections to those names.
//   - The resolver rewrites the queries of a task with rules, so that task cannot validate DNSSEC.
//   - A container that uses the engine's resolver needs a rule for its DNS server.
//   - A container that was started with "docker run --add-host" needs a rule for that address.
package lookups

import (
	"cmp"
	"log/slog"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/overlay/policy"
)

// Config configures a Table.
type Config struct {
	// Dir keeps the lookups for the next daemon. It need not survive a reboot.
	Dir string
	// Search returns the search domains of tasks without their own.
	Search func() []string
	// Inside reports whether a name is on one of a client's networks.
	Inside func(client netip.Addr, name string) bool
	// Limits counts the addresses for which a task had no room. It is optional.
	Limits *overlimit.Counter
	Logger *slog.Logger
}

// Task says how a task of this node resolves names.
type Task struct {
	ID string
	// Clients are the addresses that its queries come from.
	Clients []netip.Addr
	// Hosts are the lines that the user has added to its /etc/hosts.
	Hosts  map[string][]netip.Addr
	Search []string
	// AsksEngine says that the engine's resolver passes its queries to its own name servers. The filter sees those packets.
	AsksEngine bool
}

// Table holds the lookups of a node's tasks. It is safe for concurrent use.
type Table struct {
	cfg Config
	// ready is closed after the filter's first Set.
	ready chan struct{}

	// kernel is held during calls to the filter and changes of files, and guards the next fields. It is taken before mu. A lookup takes
	// it only for a new grant.
	kernel    sync.Mutex
	filter    policy.Filter
	state     policy.State // changes under both locks
	expired   time.Time
	onConfine func(task string) error
	// given are the grants of the last Set. They keep their order, so that the filter sees when nothing has changed.
	given []policy.Grant
	// behind says that a task has changed after it entered the state.
	behind bool

	mu       sync.Mutex
	tasks    map[string]*task
	clients  map[netip.Addr]*task
	search   []string
	onLookup func(w *policy.Workload, name string, refused bool)
	// granted are the grants that are certain to be in the kernel.
	granted map[policy.Grant]bool
}

// Open returns a table with the lookups that an earlier daemon has saved. complete is false if some of them cannot be read.
func Open(cfg Config) (_ *Table, complete bool) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	t := &Table{cfg: cfg, ready: make(chan struct{}), tasks: map[string]*task{}, clients: map[netip.Addr]*task{}, granted: map[policy.Grant]bool{}}
	err := t.load()
	t.indexClients()
	if err != nil {
		cfg.Logger.Warn("cannot read saved DNS lookups", "error", err)
	}
	return t, err == nil
}

// SetTasks replaces the tasks. One that is in the filter's state stays.
func (t *Table) SetTasks(tasks []Task) error {
	t.kernel.Lock()
	defer t.kernel.Unlock()
	t.setTasks(tasks)
	if !t.behind || len(t.state.Workloads) == 0 {
		return nil
	}
	return t.apply()
}

func (t *Table) setTasks(tasks []Task) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range t.tasks {
		k.Assigned = false
	}
	for _, given := range tasks {
		k := t.task(given.ID)
		if k.closed() && (k.AsksEngine != given.AsksEngine || !reflect.DeepEqual(k.Hosts, given.Hosts)) {
			k.dirty, t.behind = true, true
		}
		k.Task, k.Assigned = given, true
	}
	t.forgetEnded()
	t.indexClients()
}

// indexClients finds the task for each address that queries come from. The filter's state wins, because a container may still run when its
// address is assigned again. The caller holds both locks.
func (t *Table) indexClients() {
	for _, k := range t.tasks {
		for _, addr := range k.Clients {
			if other := t.clients[addr]; other == nil || other != k && (t.holds(k, addr) || k.Assigned && !t.holds(other, addr)) {
				t.clients[addr] = k
			}
		}
	}
}

func (t *Table) holds(k *task, addr netip.Addr) bool {
	return k.Workload != nil && slices.Contains(k.Workload.Addresses, policy.Address{VNI: t.state.IngressVNI, Addr: addr, Task: k.ID, Local: true})
}

// task finds or adds a task. The caller holds t.mu.
func (t *Table) task(id string) *task {
	if t.tasks[id] == nil {
		t.tasks[id] = &task{Task: Task{ID: id}, dirty: true}
	}
	return t.tasks[id]
}

// forgetEnded removes the tasks that have ended. The caller holds both locks.
func (t *Table) forgetEnded() {
	for id, k := range t.tasks {
		if !k.Assigned && k.Workload == nil {
			delete(t.tasks, id)
			t.removeFile(k)
		}
	}
	maps.DeleteFunc(t.clients, func(_ netip.Addr, k *task) bool { return t.tasks[k.ID] != k })
}

// Names returns the names for which the local tasks of a workload got an address. A task's newest lookup comes first, and a name comes
// before its aliases.
func (t *Table) Names(w *policy.Workload, addr netip.Addr) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var names []string
	seen := map[string]bool{}
	for _, id := range localTasks(w) {
		for e := range t.tasks[id].known {
			if e.Addr == addr && !seen[e.Name] {
				names, seen[e.Name] = append(names, e.Name), true
			}
		}
	}
	return names
}

// Addrs returns the addresses that a client got for a name, the newest first.
func (t *Table) Addrs(client netip.Addr, name string) []netip.Addr {
	t.mu.Lock()
	defer t.mu.Unlock()
	var addrs []netip.Addr
	for e := range t.clients[client].known {
		if e.Name == name && e.Addr.IsValid() && !slices.Contains(addrs, e.Addr) {
			addrs = append(addrs, e.Addr)
		}
	}
	return addrs
}

func localTasks(w *policy.Workload) []string {
	var ids []string
	for _, a := range w.Addresses {
		if a.Local && a.Task != "" && !slices.Contains(ids, a.Task) {
			ids = append(ids, a.Task)
		}
	}
	return ids
}
