package api

import (
	"cmp"
	"crypto/x509"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/builds"
	"github.com/meshd/meshd/meshd/api/bundle"
	"github.com/meshd/meshd/meshd/api/cluster"
	"github.com/meshd/meshd/meshd/api/containers"
	"github.com/meshd/meshd/meshd/api/dataplane"
	"github.com/meshd/meshd/meshd/api/doctor"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/guard"
	"github.com/meshd/meshd/meshd/api/networks"
	"github.com/meshd/meshd/meshd/api/nodes"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/meshd/api/runs"
	"github.com/meshd/meshd/meshd/api/secrets"
	"github.com/meshd/meshd/meshd/api/services"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/stacks"
	"github.com/meshd/meshd/meshd/api/system"
	"github.com/meshd/meshd/meshd/api/throttle"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/images/credentials"
)

// Config configures a Server. Only Node and Engine are required.
type Config struct {
	Node     Node
	Features feature.List
	// Engine is the path of the Docker Engine's unix socket, with or without "unix://".
	Engine string
	// Version is meshd's own version, which "docker version" shows as a component.
	Version string
	// Ports are the ports of this node. Services cannot publish the gossip port, nor those of WireGuard while the swarm has an encrypted
	// network. If Ports.WireGuard is zero, no ports are reserved for it.
	Ports ports.Ports

	// Audit is the audit log. It gets a line for each request that may change something or returns a
	// secret. If it is nil, there is no audit log.
	Audit io.Writer
	// AnyOrigin accepts requests of all web pages over TCP.
	AnyOrigin bool
	// Trusts returns an error if the certificates of a TLS client are not trusted at the moment. It is called for every
	// request, because certificates may be revoked after the client has connected. If it is nil, only the listener
	// checks certificates.
	Trusts func([]*x509.Certificate) error

	// Credentials has the credential helpers for registries.
	Credentials *credentials.Helpers
	// PreferOffline keeps meshd from asking a registry by itself.
	PreferOffline bool

	// Host is this machine. If it is nil, networks avoid no routes, and the ingress network gets a subnet like other networks.
	Host Host
	// Membership handles /mesh/reconnect, and tells the doctor why nodes do not respond. If it is nil, that request fails.
	Membership Membership
	// Observer handles /metrics and /mesh/net. If it is nil, these requests fail.
	Observer dataplane.Observer
	// Examiner handles /mesh/doctor. If it is nil, these requests fail.
	Examiner doctor.Examiner
	// Custodian keeps prunes from the data of services.
	Custodian engine.Custodian
	// StartHolder is needed for builds on networks of the swarm.
	StartHolder containers.HolderFunc
	// View returns what this node knows of the swarm, also as a worker.
	View   func() agent.View
	Logger *slog.Logger
}

// Host is the machine that the daemon runs on.
type Host interface {
	networks.Host
	nodes.Firewall
	system.Host
}

// Membership is this node's connection to the other nodes of its cluster.
type Membership interface {
	cluster.Reconnector
	doctor.Prober
}

// trustInterval is the time between two checks of a client's certificate during a long request.
const trustInterval = 10 * time.Second

// Server serves the Engine API.
type Server struct {
	engine  *engine.Engine
	version string
	log     *slog.Logger
	routes  []wire.Route
	stacks  *stacks.Handlers
	tasks   nodes.TaskResolver
	guard   *guard.Guard
	// bodyTimeout is the time limit for the rest of a body that the handler has not read.
	bodyTimeout time.Duration
	audit       *audit.Log // may be nil
	anyOrigin   bool
	trusts      func([]*x509.Certificate) error // may be nil
	// trustInterval is the constant of the same name, except in tests.
	trustInterval time.Duration
}

// New returns a server. It does not listen or connect to anything yet.
func New(c Config) *Server {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.View == nil {
		c.View = func() agent.View { return agent.View{} }
	}
	e := engine.New(c.Engine, c.Logger)
	e.Custodian = c.Custodian
	s := &Server{
		engine: e, version: c.Version, log: c.Logger, bodyTimeout: wire.BodyTimeout, anyOrigin: c.AnyOrigin, trusts: c.Trusts, trustInterval: trustInterval,
	}
	s.tasks = nodes.TaskResolver{Node: c.Node, Engine: e}
	s.guard = guard.NewGuard(c.Node)
	if c.Audit != nil {
		s.audit = audit.New(c.Audit, c.Logger)
	}
	ch := containers.New(containers.Config{Node: c.Node, Engine: e, StartHolder: c.StartHolder, Log: c.Logger})
	reserved := spec.NodePorts{
		Gossip: c.Ports.Gossip, WireGuard: c.Ports.WireGuard, GossipGiven: c.Ports.Given.Gossip, WireGuardGiven: c.Ports.Given.WireGuard,
	}
	pins := pinning.New(c.Node, e, c.Logger)
	pins.Credentials, pins.Offline = c.Credentials, c.PreferOffline
	s.stacks = stacks.New(stacks.Config{Node: c.Node, Ports: reserved, Route: s.route, Log: c.Logger})
	queue := throttle.NewQueue()
	s.routes = slices.Concat(
		s.stacks.Routes(),
		system.New(system.Config{Node: c.Node, Engine: e, Version: c.Version, Host: c.Host}).Routes(),
		(&cluster.Handlers{Node: c.Node, Reconnector: c.Membership}).Routes(),
		(&nodes.Handlers{Node: c.Node, Firewall: c.Host, Evacuate: c.Features.Evacuate}).Routes(),
		(&services.Handlers{Node: c.Node, Engine: e, Images: pins, Ports: reserved, Queue: queue, Explain: c.Features.Explain}).Routes(),
		secrets.Routes(c.Node),
		networks.New(networks.Config{
			Node: c.Node, Engine: e, Host: c.Host, Published: ch.Published, View: c.View, Ports: reserved, Log: c.Logger,
		}).Routes(),
		ch.Routes(),
		e.Routes(),
		runs.Routes(c.Node, pins),
		pins.Routes(),
		builds.Handlers{Node: c.Node, Engine: e}.Routes(),
		(&dataplane.Handlers{Node: c.Node, Observer: c.Observer}).Routes(),
		(&doctor.Handlers{Node: c.Node, Examiner: c.Examiner, Prober: c.Membership, Ports: reserved, Checks: c.Features.Checks()}).Routes(),
		bundle.Handlers{Node: c.Node, Version: c.Version, View: c.View, Route: s.route}.Routes(),
		c.Features.Routes(feature.API{
			Node: c.Node, Engine: e, Ports: reserved, Pins: pins, Queue: queue, Audit: s.audit, Version: c.Version, Log: c.Logger,
		}),
	)
	s.routes = append(s.routes, nodes.ForwardRoutes(c.Node, s.routes)...)
	return s
}

// RegisterCalls lets managers call this node's PerNode and Forwarded endpoints, and its engine for the containers of tasks.
func (s *Server) RegisterCalls(calls *http.ServeMux) {
	for _, rt := range s.routes {
		if e := rt.Endpoint; e.Mode == endpoint.PerNode || e.Mode == endpoint.Forwarded {
			calls.Handle(e.Method+" "+e.Path, s)
		}
	}
	calls.Handle(nodes.EnginePath+"/", s.TaskEngine())
}
