// Package meter measures the use of services that sleep or scale, on one node. A [Meter] combines the figures of the load balancer and the
// HTTP proxy with the CPU usage of tasks, and answers the leader's queries (package demand).
//
// The load balancer counts the connections to virtual IPs and published ports. It cannot tell whether both ends of an idle connection still
// exist, so the Meter periodically compares the load balancer's table with the sockets of containers.
package meter

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/protocol"
)

const (
	// interval is the time between two samples while a service that may sleep is awake. The sources forget, and the leader asks rarely.
	interval    = 10 * time.Second
	gracePeriod = demand.Timeout - time.Second/2
)

// Config has the sources of a Meter. All fields must be set.
type Config struct {
	Dataplane interface {
		View() agent.View
		AppliedRevisions() (map[string]uint64, <-chan struct{})
	}
	Uses      func() ([]ebpf.Use, error)
	Contacts  func(func(ebpf.Contact)) error
	Namespace func(vni uint32, addr netip.Addr) (*os.File, error)
	Proxies   func(context.Context) ([]map[string]routing.Use, error)
	// CPU returns the busy processors of a service, and the number of tasks that it has measured.
	CPU func(service string) (float64, int)
	// Held returns the number of connections that wait for a service.
	Held func(service string) int
	// Deaf reports whether a task listens on no TCP port.
	Deaf func(task string) (bool, error)
	// File keeps the open connections that the load balancer has forgotten.
	File   string
	Logger *slog.Logger
}

// Meter answers the leader's queries.
type Meter struct {
	cfg   Config
	began time.Time
	warn  rate.Sometimes

	mu                sync.Mutex
	services          map[string]*service // by ID
	gateway           netip.Addr          // the address at which the proxy calls tasks
	open              map[socket]ebpf.Contact
	owners            map[address]*service // by backend
	scanned, nextScan time.Time
	saved             map[socket]bool
}

// New returns a Meter.
func New(cfg Config) *Meter {
	m := &Meter{cfg: cfg, began: time.Now(), scanned: time.Now(), warn: rate.Sometimes{Interval: time.Minute}}
	m.services, m.open = map[string]*service{}, map[socket]ebpf.Contact{}
	var saved []ebpf.Contact
	_ = durable.ReadJSON(cfg.File, &saved) // it rarely exists
	for _, c := range saved {
		m.open[socketOf(c)] = c
	}
	return m
}

// Run takes samples until ctx ends.
func (m *Meter) Run(ctx context.Context) error {
	var due <-chan time.Time
	var awake []string
	for {
		_, changed := m.cfg.Dataplane.AppliedRevisions()
		if awake = m.addAwake(awake); due == nil && len(awake) > 0 {
			due = time.After(interval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-due:
			_, _ = m.Report(ctx, demand.Query{Services: awake}) // it logs its errors
			due, awake = nil, nil
		}
	}
}

// addAwake adds the services that may fall asleep to a list.
func (m *Meter) addAwake(ids []string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.follow(m.cfg.Dataplane.View())
	for id, s := range m.services {
		if s.awake && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Report answers a query. It returns an error if the node lags behind the query.
func (m *Meter) Report(ctx context.Context, q demand.Query) (demand.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, gracePeriod)
	defer cancel()
	if err := m.await(ctx, q); err != nil {
		return nil, err
	}
	return m.measure(ctx, q), nil
}

// await waits until the data plane has a state, and holds new connections if the query asks for that.
func (m *Meter) await(ctx context.Context, q demand.Query) error {
	for {
		applied, changed := m.cfg.Dataplane.AppliedRevisions()
		view := m.cfg.Dataplane.View()
		ready := len(view.Nodes) > 0
		for _, n := range view.Networks {
			for _, s := range n.Services {
				if q.Sleeping && (!s.Sleeping || applied[n.ID] < max(n.Revision, q.Revision)) && slices.Contains(q.Services, s.ID) && hasClients(n, s) {
					ready = false
				}
			}
		}
		if ready {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return errors.New("the node has not applied the state of the services")
		}
	}
}

// hasClients reports whether a service can be called on a network. The revision of the mesh network need not follow its other services.
func hasClients(n protocol.Network, s protocol.Service) bool {
	return !n.Ingress || len(s.Ports) > 0 || label.AsksHTTP(s.Labels)
}

func (m *Meter) measure(ctx context.Context, q demand.Query) demand.Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	view := m.cfg.Dataplane.View()
	m.follow(view)
	connections := sync.OnceValue(func() error { return m.readConnections(q.Sleeping) })
	proxies := sync.OnceValues(func() ([]map[string]routing.Use, error) { return m.cfg.Proxies(ctx) })
	report := demand.Report{}
	for _, id := range q.Services {
		s := m.services[id]
		if s == nil {
			continue
		}
		u, err := s.requests(proxies, q.Sleeping)
		if s.countsConnections() {
			err = errors.Join(err, connections())
		}
		if s.metric == elastic.CPU {
			var tasks int
			if u.CPU, tasks = m.cfg.CPU(id); tasks == 0 && s.serves {
				err = errors.New("cannot read the cgroups of its tasks")
			}
		}
		open := s.open + m.cfg.Held(id)
		if u.Connections = u.Requests + float64(open); open > 0 || q.Sleeping && s.pending {
			u.Idle = 0
		}
		u.Idle, u.Client, u.Proxied = min(u.Idle, time.Since(s.used)), s.client, s.byRequest
		if s.metric != "" {
			u.Busy = append(u.Busy, slices.Collect(maps.Keys(s.busy))...)
		}
		if (q.Review || q.Sleeping) && u.Idle >= s.after {
			err = errors.Join(err, m.review(view, id, &u))
		}
		if u.Partial = err != nil; u.Partial {
			m.warn.Do(func() {
				m.cfg.Logger.Warn("cannot measure load, service neither sleeps nor shrinks", "service", id, "error", err)
			})
		}
		if !q.OnlyLoad || s.hasTask || u.Partial || u.Connections+u.CPU > 0 || len(u.Busy) > 0 {
			report[id] = u
		}
	}
	return report
}

// review adds what the running tasks of a service on this node have against its sleep.
func (m *Meter) review(v agent.View, id string, u *demand.Use) error {
	for _, t := range v.Tasks {
		if t.Task.ServiceID != id || !agent.MaySleep(t) || t.Task.DesiredState != swarm.TaskStateRunning {
			continue
		}
		deaf, err := m.cfg.Deaf(t.Task.ID)
		if err != nil {
			return err
		}
		u.Deaf = u.Deaf || deaf
	}
	return nil
}
