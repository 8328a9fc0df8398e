package proxy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/internet"
	"github.com/meshd/meshd/meshd/features/web/certificates"
	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
	"github.com/meshd/meshd/meshd/features/web/proxy/login"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
)

// view is a state compiled for serving requests. It is immutable; each state creates a new view.
type view struct {
	state    routing.State
	table    *route.Table
	places   map[*route.Place]*place
	targets  map[string]*target // by key
	backends map[backendKey]*backend
	callers  map[callerKey]*routing.Caller
	callees  map[netip.AddrPort]*callee
	gauges   useGauges
	secrets  parsed
	want     certificates.Want
	problems []route.Problem
	created  time.Time
	replaced chan struct{} // closed when there is a newer view

	clientCAs map[string][]*login.ClientCA // by host name or wildcard
}

// place is a host and path with the services that share them.
type place struct {
	*route.Place
	targets []*target
	// private and public say what kind of name the host is, if routing.State.ClosedByDefault is set. An address or a default route has
	// neither.
	private, public bool
}

// newView compiles a state. It carries over backends and per-route runtime state from the previous view.
func newView(s routing.State, before *view) *view {
	if before == nil {
		before = &view{}
	}
	v := &view{
		state: s, table: route.NewTable(s.Services), places: map[*route.Place]*place{}, targets: map[string]*target{}, backends: map[backendKey]*backend{},
		created: time.Now(), replaced: make(chan struct{}), clientCAs: map[string][]*login.ClientCA{}, gauges: before.gauges.Next(s),
	}
	v.problems = slices.Clone(v.table.Problems())
	for p := range v.table.Places() {
		at := &place{Place: p}
		if s.ClosedByDefault && p.Host != route.AnyHost && !internet.IsAddr(p.Host) {
			at.private = internet.IsPrivateName(p.Host)
			at.public = !at.private
		}
		for _, of := range p.Targets {
			t := v.target(of, before)
			if at.targets = append(at.targets, t); t.clientCA != nil {
				v.clientCAs[p.Host] = append(v.clientCAs[p.Host], t.clientCA)
			}
		}
		v.places[p] = at
	}
	v.addCalls(before)
	v.addAuthServers(before)
	v.addCertificates(before.secrets)
	return v
}

// target returns the target for a route. All its places share it.
func (v *view) target(of route.Target, before *view) *target {
	key := of.Service.ID + "/" + of.Route.Name
	if made := v.targets[key]; made != nil {
		return made
	}
	earlier := before.targets[key]
	if earlier == nil {
		earlier = &target{Route: &route.Route{}, stats: &stats{}}
	}
	t := &target{Route: of.Route, key: key, stats: earlier.stats, addresses: of.Service.Addresses[of.Route.Publish], held: of.Service.Held}
	t.service.ID, t.service.Name = of.Service.ID, of.Service.Name
	t.sleep, t.gauge, t.noPrimary = of.Service.Sleep, v.gauges[of.Service.ID], of.Service.NoPrimary
	if t.tunnel = v.state.Devices; t.Publish == "" || publish.ToDevices(t.Publish) {
		t.devices = of.Service.Devices
	}
	v.targets[key] = t
	if t.Rate != (route.Rate{}) {
		if t.limiter = earlier.limiter; t.Rate != earlier.Rate {
			t.limiter = clients.NewLimiter(t.Rate)
		}
	}
	if t.ClientCA != "" {
		var err error
		if t.clientCA, err = login.ParseClientCA(t.ClientCA, v.state.Secrets[t.ClientCA], earlier.clientCA); err != nil {
			v.fail(t, err)
		}
	}
	if t.Auth != "" || len(t.Users) > 0 {
		text := slices.Concat(v.state.Secrets[t.Auth], []byte("\n"+strings.Join(t.Users, "\n")))
		var err error
		if t.users, err = login.ParseUsers(t.Auth, text, earlier.users); err != nil {
			v.fail(t, err)
		}
	}
	if t.Forwards() {
		v.addBackends(t, of.Service.Tasks, before)
	}
	if t.Health != "" {
		host := strings.Replace(t.FirstHost(), "*", "health", 1)
		if t.health = earlier.health; t.health == nil || t.health.path != t.Health || t.health.host != host {
			t.health = newHealth(host, t.Health)
		}
	}
	t.noteChange(earlier)
	return t
}

// fail records why a route cannot be served.
func (v *view) fail(t *target, err error) {
	t.problem = err.Error()
	v.report(t, t.problem)
}

func (v *view) report(t *target, text string) {
	v.problems = append(v.problems, route.Problem{Service: t.service.ID, Name: t.service.Name, Text: text})
}

// addBackends adds a backend to t for each task that is not draining.
func (v *view) addBackends(t *target, tasks []routing.Task, before *view) {
	closed, port, trust := 0, t.Port, v.taskTrust(t)
	for i := range tasks {
		task := &tasks[i]
		if task.Draining || t.sleep.Sleeping {
			continue
		}
		addr, ok := forwardOf(task, t.Port)
		if !ok {
			closed, port = closed+1, cmp.Or(port, task.Port)
			continue
		}
		d := backendKey{task.ID, addr, t.Protocol, t.Timeout, trust}
		v.addBackend(t, d, task, before)
	}
	t.defaultWeights()
	if closed == 0 || len(t.backends) > 0 {
		return
	}
	if port == 0 {
		v.fail(t, fmt.Errorf("the service publishes no port, and its image names none, or an earlier version of meshd started its tasks: name the port with the label %s", label.HTTPPort))
	} else {
		v.fail(t, fmt.Errorf("port %d of the tasks cannot be reached from this node, or %s does not allow http-proxy", port, label.AllowFrom))
	}
}

func (v *view) addBackend(t *target, d backendKey, task *routing.Task, before *view) {
	b := v.backends[d]
	if b == nil {
		if b = before.backends[d]; b == nil || b.closed.Load() {
			b = newBackend(d, task.Name)
		}
		v.backends[d] = b
	}
	t.backends = append(t.backends, weighted{b, uint32(task.Weight)})
	t.heaviest = max(t.heaviest, uint32(task.Weight))
	b.distant.Store(task.Distant)
	b.share.Store(uint32(task.Weight))
}

// defaultWeights gives all backends the same weight if none has one.
func (t *target) defaultWeights() {
	if t.heaviest == 0 {
		t.heaviest = 1
		for i := range t.backends {
			t.backends[i].weight = 1
		}
	}
}

// noteChange records when the target has lost its last task, or has woken.
func (t *target) noteChange(earlier *target) {
	if earlier.sleep.Sleeping && !t.sleep.Sleeping {
		t.stats.woken.Store(time.Now().UnixNano())
	}
	if !t.available() {
		if t.emptySince = earlier.emptySince; t.emptySince.IsZero() || earlier.held || earlier.sleep != t.sleep { // after a failed move or a sleep, the task has yet to start
			t.emptySince = time.Now()
		}
	}
}

// forwardOf returns the address of the port forward to a task's port. Port zero means the task's default port.
func forwardOf(t *routing.Task, port uint16) (netip.AddrPort, bool) {
	if port == 0 {
		port = t.Port
	}
	if port == 0 && len(t.Forwards) == 1 {
		for port = range t.Forwards {
			break
		}
	}
	addr, ok := t.Forwards[port]
	return addr, ok
}
