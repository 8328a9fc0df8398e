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
	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/meshd/web/attempts"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// interval is the time between two looks. The daemon wakes up then anyway; see package tick.
	interval = 10 * time.Second
	// An engine that responds is asked at every second look, and maps are counted at every third one at most.
	engineLooks, mapLooks = 2, 3
	askTimeout            = 3 * time.Second
	// settleTime is how long meshd and the proxy may take after their start to notice a condition again.
	settleTime = 30 * time.Second
)

// Sources are the parts of a node that can have conditions.
type Sources struct {
	// Dirs returns the directories whose disks must not become full.
	Dirs      func() []string
	Statfs    func(string, *unix.Statfs_t) error
	Ping      func(context.Context) error // asks the engine
	Vitals    func(ctx context.Context, all bool) (web.Vitals, error)
	Maps      func() ([]observe.MapFill, error)
	Tables    func() (map[string]conntable.Status, error)
	Dataplane interface {
		AppliedRevisions() (map[string]uint64, <-chan struct{})
		Behind() (held map[string]uint64, failure string)
		ProxyIdle() bool
	}
	Certificate interface {
		RenewAt() time.Time
		NotAfter() time.Time
	}
	// Largest returns what takes most of the disk of a directory, or zero. It is optional.
	Largest func(ctx context.Context, dir string) store.Condition
	// API returns why the port for users is closed. It is optional.
	API func(context.Context) error
	// Machine returns the conditions of the node's identity, its address and its manager's disk. It is optional.
	Machine func(context.Context) []store.Condition
	// Peers says which other nodes respond. It is optional.
	Peers Peers
	// Links knows the faults of the paths to them. It is optional.
	Links Links
	// Intruders is that of agent.Agent. It is optional.
	Intruders func(context.Context) (map[string]agent.Intruder, error)
	// ReplacedDirectories is that of agent.Agent. It is optional.
	ReplacedDirectories func() map[string]string
	// UnconfirmedPorts is that of dataplane.Dataplane. It is optional.
	UnconfirmedPorts func() (string, error)
	// RefusedWrites has, by the name of a service, a request that its read-only socket has refused lately. It is optional.
	RefusedWrites func() map[string]string
	// Traffic is that of the load balancer, and View has the IDs of its services.
	Traffic func() ([]*ebpf.Traffic, error)
	View    func() agent.View
	// Responses returns what the load balancer has counted since the previous call.
	Responses func() map[ipvs.Key]attempts.Counts
	// Shortages returns what tasks have lacked since the previous call. It is optional.
	Shortages func() map[string]recorder.Shortages
	// Limits returns the limits of the daemon that have taken effect. It is optional.
	Limits func() []overlimit.Status
	// Lookups returns the counters of the resolver, and Checkup runs the cheap checks of the doctor.
	Lookups func() (total, failed int64)
	Checkup func() []report.Finding
	// Stamp changes when Checkup should run early. It is optional.
	Stamp func() string
	// Manager is set on managers. Only they report the certificates for HTTPS, which are the same on all nodes.
	Manager bool
}

// monitor finds the conditions of a node.
type monitor struct {
	Sources
	started time.Time
	looks   int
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

// look returns the current conditions. The first look continues with those that are stored.
func (m *monitor) look(ctx context.Context, stored []store.Condition) []store.Condition {
	if m.looks == 0 {
		m.started, m.before, m.disks = time.Now(), stored, map[string]*disk{}
		ofProxy := slices.DeleteFunc(slices.Clone(stored), isBalanced)
		m.proxy.ways, m.balanced = resumeWays(ofProxy, store.RouteFails), resumeWays(stored, store.ConnectionsFail)
		m.answered = resumeWays(m.had(store.RouteFails), store.RouteFails)
		maps.DeleteFunc(m.answered, func(k wayKey, _ *way) bool { return m.proxy.ways[k] != nil })
		m.inherited = append(m.had(store.NodeCloned, store.NetworkBehind, store.MapFilling), m.hadLimits(false)...)
	}
	m.found = nil
	m.lookAtAPI(ctx)
	m.lookAtEngine(ctx)
	m.lookAtProxy(ctx)
	m.lookAtConnections()
	m.lookAtLookups()
	m.lookAtLinks(ctx)
	m.lookAtPaths()
	m.lookAtOldPorts()
	m.lookAtSockets()
	m.lookWithDoctor()
	m.lookAtDisks()
	m.lookForLargest(ctx)
	m.lookAtNetworks()
	m.lookAtMaps()
	m.lookAtTables()
	m.lookAtLimits()
	if m.Machine != nil {
		m.add(m.Machine(ctx)...)
	}
	m.lookAtWriters(ctx)
	m.lookAtDirectories()
	m.lookAtTasks()
	if due, end := m.Certificate.RenewAt(), m.Certificate.NotAfter(); time.Since(due) > end.Sub(due)/2 {
		m.add(store.Condition{Type: store.RenewalOverdue, Expires: end})
	}
	if time.Since(m.started) < settleTime {
		m.add(m.inherited...)
	}
	m.looks++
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

func (m *monitor) lookAtAPI(ctx context.Context) {
	if m.API == nil || !m.Manager {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if err := m.API(ctx); err != nil {
		m.add(store.Condition{Type: store.APIClosed, Error: err.Error()})
	}
}

func (m *monitor) lookAtEngine(ctx context.Context) {
	if m.looks%engineLooks != 0 && !m.was(store.EngineSilent, "") {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if m.Ping(ctx) != nil {
		m.add(store.Condition{Type: store.EngineSilent})
	}
}

// lookAtNetworks finds the networks that make no progress. One that changes all the time may always be a little behind.
func (m *monitor) lookAtNetworks() {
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

func (m *monitor) lookAtMaps() {
	const beginPercent, endPercent = 90, 85
	if m.looks%mapLooks != 0 {
		m.add(m.had(store.MapFilling)...)
		return
	}
	_, applied := m.Dataplane.AppliedRevisions()
	if applied == m.applied && len(m.had(store.MapFilling)) == 0 {
		return
	}
	fills, err := m.Maps()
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
