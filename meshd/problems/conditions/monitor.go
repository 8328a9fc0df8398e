package conditions

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/observe/usage/recorder"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/attempts"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// interval is the time between two looks. The daemon wakes up then anyway; see package tick.
	interval = 10 * time.Second
	// An engine that responds is asked at every second look, and maps are counted at every third one at most.
	engineSamples, mapSamples = 2, 3
	askTimeout                = 3 * time.Second
	// settleTime is how long meshd and the proxy may take after their start to notice a condition again.
	settleTime = 30 * time.Second
)

// Sources are the parts of a node that can have conditions. All are required.
type Sources struct {
	Dataplane Dataplane
	Kernel    Kernel
	Tasks     Tasks
	Node      Node
	Agent     Agent
	Peers     Peers
	Links     Links
	Proxy     interface {
		Vitals(ctx context.Context, all bool) (routing.Vitals, error)
	}
	// Responses counts the HTTP responses that the load balancer has seen. Attempts returns those since its previous call.
	Responses interface {
		Attempts() map[ipvs.Key]attempts.Counts
	}
	Certificate interface {
		RenewAt() time.Time
		NotAfter() time.Time
	}
	// StateDir and the engine's directories are on the disks that must not become full.
	StateDir string
	Statfs   func(string, *unix.Statfs_t) error
	// Manager is set on managers. Only they report the certificates for HTTPS, which are the same on all nodes.
	Manager bool
}

// Dataplane is implemented by dataplane.Dataplane.
type Dataplane interface {
	View() agent.View
	AppliedRevisions() (map[string]uint64, <-chan struct{})
	Behind() (held map[string]uint64, failure string)
	ProxyIdle() bool
	UnconfirmedPorts() (string, error)
}

// Kernel reads the kernel's tables, and the counters of the load balancer and the resolver.
type Kernel interface {
	MapFills() ([]observe.MapFill, error)
	ConnectionTables() (map[string]conntable.Status, error)
	// Limits returns the limits of the daemon that have taken effect.
	Limits() []overlimit.Status
	Traffic() ([]*ebpf.Traffic, error)
	// Forwarded returns the number of lookups that went to other name servers.
	Forwarded() (total, failed int64)
}

// Tasks is the engine with the node's tasks.
type Tasks interface {
	Ping(context.Context) error
	EngineDirs() []string
	// Largest returns what takes most of the disk of a directory, or zero.
	Largest(ctx context.Context, dir string) store.Condition
	// Shortages returns what tasks have lacked since the previous call.
	Shortages() map[string]recorder.Shortages
	// RefusedWrites returns, by the name of a service, a request that its read-only socket has refused lately.
	RefusedWrites() map[string]string
}

// Node checks the node and its machine.
type Node interface {
	// Conditions returns the conditions of the node's identity, its address, its manager's disk and its features.
	Conditions(context.Context) []store.Condition
	// Checkup runs the cheap checks of the doctor. Stamp changes when Checkup should run early.
	Checkup() []report.Finding
	Stamp() string
}

// Agent is implemented by agent.Agent.
type Agent interface {
	Manager(context.Context) string
	AwaitLoss(context.Context)
	Intruders(context.Context) (map[string]agent.Intruder, error)
	ReplacedDirectories() map[string]string
}

// monitor finds the conditions of a node.
type monitor struct {
	Sources
	started time.Time
	samples int
	// before has the conditions of the previous look, and found those of the current one.
	before, found []store.Condition
	// inherited has those from before the start that cannot be found again at once.
	inherited []store.Condition

	applied <-chan struct{} // replaced when the maps may have changed
	behind  map[string]uint64
	disks   map[string]*disk
	proxy   proxyState
	// balanced has the connections of the load balancer, and answered their responses.
	balanced, answered ways
	// shortages has the time when each was last seen.
	shortages map[shortage]time.Time
	// silent has the other nodes that did not respond at the previous look.
	silent  []string
	lookups lookups
	stamp   string // at the last checkup

	search    search
	searching <-chan search // nil unless a search is under way
	searchers sync.WaitGroup
}

// sample returns the current conditions. The first sample continues with those that are stored.
func (m *monitor) sample(ctx context.Context, stored []store.Condition) []store.Condition {
	if m.samples == 0 {
		m.started, m.before, m.disks = time.Now(), stored, map[string]*disk{}
		ofProxy := slices.DeleteFunc(slices.Clone(stored), isBalanced)
		m.proxy.ways, m.balanced = resumeWays(ofProxy, store.RouteFails), resumeWays(stored, store.ConnectionsFail)
		m.answered = resumeWays(m.had(store.RouteFails), store.RouteFails)
		maps.DeleteFunc(m.answered, func(k wayKey, _ *way) bool { return m.proxy.ways[k] != nil })
		m.inherited = append(m.had(store.NodeCloned, store.NetworkBehind, store.MapFilling), m.hadLimits(false)...)
	}
	m.found = nil
	m.add(m.Node.Conditions(ctx)...) // first, because this also opens the port for users, and other steps may block
	m.sampleEngine(ctx)
	m.sampleProxy(ctx)
	m.sampleConnections()
	m.sampleLookups()
	m.sampleLinks(ctx)
	m.samplePaths()
	m.sampleOldPorts()
	m.sampleSockets()
	m.sampleDoctor()
	m.sampleDisks()
	m.findLargest(ctx)
	m.sampleNetworks()
	m.sampleMaps()
	m.sampleTables()
	m.sampleLimits()
	m.sampleWriters(ctx)
	m.sampleDirectories()
	m.sampleTasks()
	if due, end := m.Certificate.RenewAt(), m.Certificate.NotAfter(); time.Since(due) > end.Sub(due)/2 {
		m.add(store.Condition{Type: store.RenewalOverdue, Expires: end})
	}
	if time.Since(m.started) < settleTime {
		m.add(m.inherited...)
	}
	m.samples++
	m.before = bounded(m.found)
	return m.before
}

func (m *monitor) add(c ...store.Condition) { m.found = append(m.found, c...) }

// had returns the conditions of some types that the previous look has found.
func (m *monitor) had(types ...store.ConditionType) []store.Condition {
	return slices.DeleteFunc(slices.Clone(m.before), func(c store.Condition) bool { return !slices.Contains(types, c.Type) })
}

// was reports whether the previous look has found a condition.
func (m *monitor) was(t store.ConditionType, name string) bool {
	return slices.ContainsFunc(m.before, func(c store.Condition) bool { return c.Type == t && c.Name == name })
}

func (m *monitor) sampleEngine(ctx context.Context) {
	if m.samples%engineSamples != 0 && !m.was(store.EngineSilent, "") {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if m.Tasks.Ping(ctx) != nil {
		m.add(store.Condition{Type: store.EngineSilent})
	}
}

// sampleNetworks finds the networks that make no progress. One that changes all the time may always be a little behind.
func (m *monitor) sampleNetworks() {
	behind, failure := m.Dataplane.Behind()
	var stuck []string
	for name, held := range behind {
		if before, ok := m.behind[name]; ok && before == held {
			stuck = append(stuck, name)
		}
	}
	if m.behind = behind; len(stuck) > 0 {
		slices.Sort(stuck)
		m.add(store.Condition{Type: store.NetworkBehind, Name: phrase.Some(stuck, 3), Error: failure})
	}
}

func (m *monitor) sampleMaps() {
	const beginPercent, endPercent = 90, 85
	if m.samples%mapSamples != 0 {
		m.add(m.had(store.MapFilling)...)
		return
	}
	_, applied := m.Dataplane.AppliedRevisions()
	if applied == m.applied && len(m.had(store.MapFilling)) == 0 {
		return
	}
	fills, err := m.Kernel.MapFills()
	if m.applied = applied; err != nil {
		m.add(m.had(store.MapFilling)...)
	}
	for _, f := range fills {
		name := f.Part + "/" + f.Map
		if 100*f.Entries > beginPercent*f.Capacity || 100*f.Entries > endPercent*f.Capacity && m.was(store.MapFilling, name) {
			m.add(store.Condition{Type: store.MapFilling, Name: name, Total: int64(f.Capacity)})
		}
	}
}
