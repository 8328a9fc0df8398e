package api

import (
	"cmp"
	"context"
	"crypto/x509"
	"io"
	"log/slog"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/addresses"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/backups"
	"github.com/meshd/meshd/meshd/api/builds"
	"github.com/meshd/meshd/meshd/api/bundle"
	"github.com/meshd/meshd/meshd/api/channels"
	"github.com/meshd/meshd/meshd/api/cluster"
	"github.com/meshd/meshd/meshd/api/containers"
	"github.com/meshd/meshd/meshd/api/dashboard"
	"github.com/meshd/meshd/meshd/api/dataplane"
	"github.com/meshd/meshd/meshd/api/devices"
	"github.com/meshd/meshd/meshd/api/doctor"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/forwarding"
	"github.com/meshd/meshd/meshd/api/grants"
	"github.com/meshd/meshd/meshd/api/httpproxy"
	"github.com/meshd/meshd/meshd/api/images"
	"github.com/meshd/meshd/meshd/api/networks"
	"github.com/meshd/meshd/meshd/api/nodes"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/meshd/api/policies"
	"github.com/meshd/meshd/meshd/api/problems"
	"github.com/meshd/meshd/meshd/api/projects"
	"github.com/meshd/meshd/meshd/api/runs"
	"github.com/meshd/meshd/meshd/api/secrets"
	"github.com/meshd/meshd/meshd/api/services"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/stacks"
	"github.com/meshd/meshd/meshd/api/system"
	"github.com/meshd/meshd/meshd/api/tasknames"
	"github.com/meshd/meshd/meshd/api/throttle"
	"github.com/meshd/meshd/meshd/api/users"
	"github.com/meshd/meshd/meshd/api/volumes"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/orchestrator/volumes/archive"
	"github.com/meshd/meshd/overlay"
)

// Config configures a Server. Only Node and Engine are required.
type Config struct {
	Node Node
	// Engine is the path of the Docker Engine's unix socket, with or without "unix://".
	Engine string
	// Version is meshd's own version, which "docker version" shows as a component.
	Version string
	// HostRoutes returns the address ranges in use on this host. Overlay networks must not
	// overlap them.
	HostRoutes func() ([]overlay.HostRoute, error)
	// MeshSubnet returns a subnet for a new ingress network. It is in one of the pools for networks if
	// they have enough space. If MeshSubnet is nil, the ingress network gets a subnet like other networks.
	MeshSubnet func(pools []netip.Prefix) (netip.Prefix, error)
	// GossipPort is the port of the nodes' gossip. Services cannot publish it.
	GossipPort uint16
	// WireGuardPort is the first of the two ports for encrypted packets. Services cannot publish them while the swarm
	// has an encrypted network. If it is zero, no ports are reserved.
	WireGuardPort uint16
	// GivenPorts says which of the two the user set. The swarm's ports replace the others.
	GivenPorts ports.Given
	// Audit is the audit log. It gets a line for each request that may change something or returns a
	// secret. If it is nil, there is no audit log.
	Audit io.Writer
	// AnyOrigin accepts requests of all web pages over TCP.
	AnyOrigin bool
	// Trusts returns an error if the certificates of a TLS client are not trusted at the moment. It is called for every
	// request, because certificates may be revoked after the client has connected. If it is nil, only the listener
	// checks certificates.
	Trusts func([]*x509.Certificate) error
	// Observer handles /metrics and /mesh/net. If it is nil, these requests fail.
	Observer dataplane.Observer
	// Record has the connections that policy has refused or audited. If it is nil, requests for them fail.
	Record *connections.Recorder
	// Examiner handles /mesh/doctor. If it is nil, these requests fail.
	Examiner doctor.Examiner
	// HTTPStatus returns what this node serves by host name, or only the route that a URL takes. If it is nil, these requests fail.
	HTTPStatus func(context.Context, *url.URL) (web.Status, error)
	// HTTPCommand runs a command that changes certificates. If it is nil, these requests fail.
	HTTPCommand func(context.Context, string, web.Arguments) ([]web.Outcome, error)
	// Credentials has the credential helpers for registries. It may be nil.
	Credentials *credentials.Helpers
	// HasDockerSocket reports whether /var/run/docker.sock leads to meshd. It may be nil.
	HasDockerSocket func() bool
	// PreferOffline keeps meshd from asking a registry by itself.
	PreferOffline bool
	// StartHolder is needed for builds on networks of the swarm.
	StartHolder containers.HolderFunc
	// Images receives the images that clients push. It may be nil.
	Images images.Store
	// Projects describes images for Compose projects. If it is nil, they declare nothing.
	Projects projects.Host
	// Archives passes exports and imports of volumes on to nodes. If it is nil, they fail.
	Archives *archive.Streams
	// Custodian keeps prunes from the data of services. It may be nil.
	Custodian engine.Custodian
	// View returns what this node knows of the swarm, also as a worker. It may be nil.
	View func() agent.View
	// TryContainer tests the network from inside a container on this node. It may be nil.
	TryContainer func(context.Context) ([]report.Finding, error)
	// CheckLinks probes the paths to some other nodes. It may be nil.
	CheckLinks func(context.Context) []report.Finding
	// AllowNodes opens this node's firewall for machines that are about to join.
	AllowNodes func([]netip.Addr) error
	// Reconnect brings this node back into its cluster. WhySilent calls another node, and returns why that fails, or "". Both may be nil.
	Reconnect func(context.Context, report.ReconnectRequest) error
	WhySilent func(ctx context.Context, nodeID string, dataAddr netip.Addr) (why, advice string)
	Logger    *slog.Logger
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
	tasks   tasknames.Resolver
	guard   *users.Guard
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
	if c.HostRoutes == nil {
		c.HostRoutes = func() ([]overlay.HostRoute, error) { return nil, nil }
	}
	if c.View == nil {
		c.View = func() agent.View { return agent.View{} }
	}
	e := engine.New(c.Engine, c.Logger)
	e.Custodian = c.Custodian
	s := &Server{
		engine: e, version: c.Version, log: c.Logger, bodyTimeout: wire.BodyTimeout, anyOrigin: c.AnyOrigin, trusts: c.Trusts, trustInterval: trustInterval,
	}
	s.tasks = tasknames.Resolver{Node: c.Node, Engine: e}
	s.guard = users.NewGuard(c.Node)
	if c.Audit != nil {
		s.audit = audit.New(c.Audit, c.Logger)
	}
	ch := containers.New(containers.Config{Node: c.Node, Engine: e, StartHolder: c.StartHolder, Log: c.Logger})
	ports := spec.NodePorts{Gossip: c.GossipPort, WireGuard: c.WireGuardPort, GossipGiven: c.GivenPorts.Gossip, WireGuardGiven: c.GivenPorts.WireGuard}
	pins := pinning.New(c.Node, e, c.Logger)
	pins.Credentials, pins.Offline = c.Credentials, c.PreferOffline
	s.stacks = stacks.New(stacks.Config{Node: c.Node, Ports: ports, Route: s.route, Log: c.Logger})
	proxy := httpproxy.Handlers{Node: c.Node, HTTPStatus: c.HTTPStatus, HTTPCommand: c.HTTPCommand}
	queue := throttle.NewQueue()
	s.routes = slices.Concat(
		s.stacks.Routes(),
		system.New(system.Config{Node: c.Node, Engine: e, Version: c.Version, HasDockerSocket: c.HasDockerSocket}).Routes(),
		(&cluster.Handlers{Node: c.Node, Reconnect: c.Reconnect}).Routes(),
		(&nodes.Handlers{Node: c.Node, AllowNodes: c.AllowNodes}).Routes(),
		(&services.Handlers{Node: c.Node, Engine: e, Images: pins, Ports: ports, Queue: queue}).Routes(),
		secrets.Routes(c.Node),
		networks.New(networks.Config{
			Node: c.Node, Engine: e, HostRoutes: c.HostRoutes, MeshSubnet: c.MeshSubnet, Published: ch.Published, View: c.View, Ports: ports, Log: c.Logger,
		}).Routes(),
		ch.Routes(),
		e.Routes(),
		nodes.ForwardRoutes(c.Node),
		runs.Routes(c.Node, pins),
		(&forwarding.Handlers{Node: c.Node, Audit: s.audit, Log: c.Logger}).Routes(),
		pins.Routes(),
		builds.Handlers{Node: c.Node, Engine: e}.Routes(),
		problems.Routes(c.Node),
		projects.Routes(c.Node, c.Projects),
		grants.Routes(c.Node),
		channels.Routes(c.Node),
		users.Handlers{Node: c.Node, Ports: ports}.Routes(),
		users.LoginRoutes(c.Node, connOf),
		addresses.Routes(c.Node),
		devices.Handlers{Node: c.Node, Ports: ports}.Routes(),
		volumes.Handlers{Node: c.Node, Archives: cmp.Or(c.Archives, &archive.Streams{}), Engine: e}.Routes(),
		images.Handlers{Node: c.Node, Pins: pins, Store: c.Images}.Routes(),
		(&dataplane.Handlers{Node: c.Node, Observer: c.Observer}).Routes(),
		(&doctor.Handlers{
			Node: c.Node, Examiner: c.Examiner, WhySilent: c.WhySilent, TryContainer: c.TryContainer, CheckLinks: c.CheckLinks,
			Proxy: proxy, Ports: ports,
		}).Routes(),
		(&policies.Handlers{Node: c.Node, Record: c.Record, Queue: queue}).Routes(),
		(&backups.Handlers{Node: c.Node, Version: c.Version}).Routes(),
		bundle.Handlers{Node: c.Node, Version: c.Version, View: c.View, Route: s.route}.Routes(),
		proxy.Routes(),
		dashboard.New(c.Node, c.Version).Routes(),
	)
	return s
}
