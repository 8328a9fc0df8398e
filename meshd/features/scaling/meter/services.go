package meter

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// service is a service that sleeps or scales.
type service struct {
	id     string
	metric elastic.Metric
	after  time.Duration // as in elastic.Idle
	// listed is when it was last in the node's view, and used when it was last used.
	listed, used time.Time
	// client has made that use with a connection, or byRequest is set.
	client    netip.Addr
	byRequest bool
	// awake says that it may fall asleep, hasTask that it has a task on this node, and serves that such a task serves.
	awake, hasTask, serves bool
	// proxied says that its requests pass the proxy, and wasProxied that they ever did.
	proxied, wasProxied bool
	// published says that it has ports on all nodes, or ever had some.
	published bool
	// backends has the addresses of its tasks. Those that have left the view are false, and stay for one more scan.
	backends map[address]bool
	// tasks has the IDs for the addresses of its endpoints.
	tasks map[address]string

	// The load balancer has counted so many open connections, of which the last scan has found some dead. The others are open.
	counted, dead, open int
	hasFlows            bool // of UDP
	pending             bool
	busy                map[string]bool // by task
}

type address struct {
	vni  uint32
	addr netip.Addr
}

func (s *service) countsConnections() bool { return s.after > 0 || s.metric == elastic.Connections }

// noteUse records a connection of a client, or a request if there is none.
func (s *service) noteUse(ago time.Duration, client netip.Addr) {
	if ago < time.Since(s.used) {
		s.used, s.client, s.byRequest = time.Now().Add(-ago), client, !client.IsValid()
	}
}

// follow updates the services. One that has left the view stays for its idle time, because a job may have used it just before.
func (m *Meter) follow(v agent.View) {
	now := time.Now()
	for _, s := range m.services {
		s.awake, s.hasTask, s.serves, s.proxied = false, false, false, false
		if s.after == 0 {
			clear(s.backends)
		}
		clear(s.tasks)
		for a := range s.backends {
			s.backends[a] = false
		}
	}
	for _, t := range v.Tasks {
		if s := m.list(t.Task.ServiceID, t.Service.Labels); s != nil {
			s.hasTask = true
		}
	}
	for _, n := range v.Networks {
		m.followNetwork(n, v.Tasks)
	}
	for id, s := range m.services {
		if now.Sub(s.listed) > s.after+2*interval {
			delete(m.services, id)
		}
	}
}

func (m *Meter) followNetwork(n protocol.Network, local []protocol.Assignment) {
	for _, sub := range n.Subnets {
		if n.Ingress && sub.Gateway.Is4() {
			m.gateway = sub.Gateway
		}
	}
	for _, of := range n.Services {
		if s := m.list(of.ID, of.Labels); s != nil {
			s.awake, s.published = s.awake || of.Wait > 0 && !of.Sleeping, s.published || len(of.Ports) > 0
			if n.Ingress && label.AsksHTTP(of.Labels) || !n.Ingress && len(of.VIPs) > 0 && of.Labels[label.Protocol] != "" {
				s.proxied, s.wasProxied = true, true
			}
		}
	}
	for _, t := range local { // a task that only has ports in mode host is no endpoint
		for _, at := range t.Task.NetworksAttachments {
			if s := m.services[t.Task.ServiceID]; s != nil && at.Network.ID == n.ID {
				for _, a := range at.Addresses {
					s.backends[address{n.VNI, a.Addr()}] = true
				}
			}
		}
	}
	for _, e := range n.Endpoints {
		if s := m.services[e.ServiceID]; s != nil {
			for _, a := range e.Addrs {
				s.backends[address{n.VNI, a}], s.tasks[address{n.VNI, a}] = true, e.TaskID
			}
			s.serves = s.serves || e.State == protocol.EndpointServing && slices.ContainsFunc(local, func(t protocol.Assignment) bool { return t.Task.ID == e.TaskID })
		}
	}
}

// list notes that a service is in the view, and returns it. It returns nil if the service neither sleeps nor scales.
func (m *Meter) list(id string, labels map[string]string) *service {
	if labels[label.Idle] == "" && labels[label.Scale] == "" {
		return nil
	}
	if m.services[id] == nil {
		m.services[id] = &service{id: id, used: m.began, backends: map[address]bool{}, tasks: map[address]string{}}
	}
	s := m.services[id]
	idle, _ := elastic.IdleOf(labels) // managers have checked them
	scale, _ := elastic.ScaleOf(&swarm.ServiceSpec{Labels: labels})
	s.after, s.metric, s.listed = idle.After, scale.Metric, time.Now()
	return s
}

// requests returns the use that the proxies have seen.
func (s *service) requests(proxies func() ([]map[string]routing.Use, error), sleeping bool) (demand.Use, error) {
	u := demand.Use{Idle: math.MaxInt64}
	if !s.wasProxied {
		return u, nil
	}
	reports, err := proxies()
	optional := s.after == 0 && s.metric == elastic.CPU // they only tell which tasks are busy
	if err != nil && !optional && (s.proxied || !errors.Is(err, os.ErrNotExist)) {
		return u, fmt.Errorf("HTTP proxy: %w", err)
	}
	for _, r := range reports {
		if one, known := r[s.id]; sleeping && one.Awake {
			return u, errors.New("an HTTP proxy still forwards its requests")
		} else if known {
			u.Idle, u.Requests, u.Busy = min(u.Idle, one.Idle), u.Requests+one.Requests, append(u.Busy, one.Busy...)
		}
	}
	s.noteUse(u.Idle, netip.Addr{})
	return u, nil
}
