// Package web provides the built-in HTTP reverse proxy. It serves services under their host names, with automatic HTTPS, and balances the
// requests between services, which the code names calls. See docs/http.md, docs/certificates.md and docs/requests.md for the manual.
//
// The proxy runs on each node as a separate process, cmd/meshd-http. This package is the daemon's side of it:
//
//   - It handles the API requests about the proxy's routes and certificates (routes.go, certificates.go).
//   - It writes the nftables rules that redirect the calls of containers to the proxy (redirect.go).
//   - It gives the proxy the secrets that service labels refer to, such as certificates, DNS credentials and passwords (secrets.go,
//     server.go).
//
// The sub-packages have the rest:
//
//   - Package webapi declares the endpoints.
//   - Package launch starts the proxy process, and sends it the desired state.
//   - Package proxy is the proxy itself.
//   - Package certificates selects TLS certificates in the proxy, and orders them through ACME.
//   - Package storage shares certificates and locks among all proxies, through the managers.
//
// The commands ("meshctl http") are in cmd/meshctl/web.
//
// The core computes what the proxy serves. meshd/routing defines the messages between the daemon and the proxy. meshd/routing/route parses
// the labels, and meshd/routing/traefik translates Traefik's labels. meshd/plan and meshd/dataplane compute and apply the desired state,
// each in its web.go. The core also keeps the stored type store.File, and the nftables table for calls (overlay/nft/calls).
package web

import (
	"context"
	"net/url"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/web/storage/server"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/store"
)

// Machine is the HTTP proxy of a machine. Proxy implements it.
type Machine interface {
	// Status returns what the node serves by host name, or only the route that a URL takes.
	Status(context.Context, *url.URL) (routing.Status, error)
	// Command runs a command that changes certificates.
	Command(context.Context, string, routing.Arguments) ([]routing.Outcome, error)
	// Run serves the proxy's requests to the cluster until ctx ends.
	Run(ctx context.Context) error
}

// Feature returns the feature. m is nil in a daemon without a data plane.
func Feature(m Machine) feature.Feature {
	f := feature.Feature{
		Routes: func(api feature.API) []wire.Route { return handlers{api.Node, m}.routes() },
		Checks: func() []check.Check {
			return []check.Check{check.Cluster(sharesRoutes, checkMixedRoutes), {Examine: certificateCheck{m}.examine}}
		},
		Manager: extendManager,
	}
	if m != nil {
		f.Run = m.Run
	}
	return f
}

// extendManager stores the certificates of all proxies, and gives them the secrets that routes name.
func extendManager(m *feature.Manager) {
	registerSecrets(m.Server, m.Store)
	s := server.New(server.Config{
		Store: m.Store, Proposer: m.Raft, Leader: m.Leader, Confirm: m.Raft.ConfirmLeader, First: m.Raft.FirstTerm, Logger: m.Log,
	})
	s.Register(m.Server)
	m.Loops = append(m.Loops, s.Run)
	m.Lead("certificate locks", func(ctx context.Context, _ store.Proposer) error { return s.Lead(ctx) })
}
