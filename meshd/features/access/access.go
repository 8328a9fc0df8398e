// Package access lets people and programs use the API with limited rights. It serves the remote API, which is a TCP port on each manager,
// and it handles the requests that manage who may use it. See docs/access.md for the manual.
//
//   - port.go serves the remote API, and settings.go changes its port and host names.
//   - credentials.go issues, lists and revokes credentials. dashboards.go registers the users of a dashboard.
//   - trusts.go manages trusts, which give a role to the users of an OpenID Connect issuer. logins.go exchanges their ID tokens for
//     credentials.
//   - grants.go manages grants, which say what the deployers of a stack may use outside of it, such as host names and ports.
//
// Package accessapi declares the endpoints, and package sso talks to the issuers. The commands ("meshctl access") are in
// cmd/meshctl/access.
//
// The core keeps the stored types (orchestrator/store/access.go), and enforces the rights. meshd/access defines the roles,
// meshd/access/credential issues and verifies certificates and tokens, and meshd/api/guard authenticates each request. meshd/access/scope
// and meshd/access/allow limit what a restricted user reads and writes.
package access

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Feature returns the feature. port is nil in a daemon without a machine.
func Feature(port *Port) feature.Feature {
	f := feature.Feature{
		Routes: routes,
		Checks: func() []check.Check { return []check.Check{check.Cluster(nil, checkCredentials)} },
	}
	if port != nil {
		f.Node = port.openNode
		f.Calls = func(calls *http.ServeMux) { calls.Handle("GET "+NodePath, port) }
	}
	return f
}

// handlers has what some handlers need beside the control plane.
type handlers struct{ feature.API }

func routes(api feature.API) []wire.Route {
	n, h, l := api.Node, handlers{api}, &logins{node: api.Node, attempts: rpc.NewRateLimiter(loginsPerSecond, loginsBurst)}
	return []wire.Route{
		member.Handle(n, accessapi.Self, h.self),
		member.HandleList(n, accessapi.List, list),
		member.Handle(n, accessapi.Add, add),
		member.Handle(n, accessapi.Remove, h.remove),
		member.Handle(n, accessapi.SetDashboardUsers, register),
		member.Handle(n, accessapi.GetAPI, showAPI),
		member.Handle(n, accessapi.SetAPI, h.updateAPI),
		member.Handle(n, accessapi.CreateTrust, addTrust),
		member.HandleRaw(n, accessapi.ListIssuers.Spec, l.limited(listIssuers)),
		member.HandleRaw(n, accessapi.BeginLogin.Spec, l.limited(l.start)),
		member.HandleRaw(n, accessapi.FinishLogin.Spec, l.limited(l.finish)),
		member.HandleList(n, accessapi.ListGrants, listGrants),
		member.Handle(n, accessapi.Grant, changeGrants),
	}
}

func (p *Port) openNode(n feature.Node) feature.NodePart {
	if n.Manager == nil {
		return feature.NodePart{}
	}
	return feature.NodePart{
		Start: func(ctx context.Context) (stop func()) {
			detach := sync.OnceFunc(p.Attach(n.Manager, n.ID))
			context.AfterFunc(ctx, detach) // before the manager has stopped
			return detach
		},
		Conditions: p.conditions,
	}
}

func (p *Port) conditions(ctx context.Context) []store.Condition {
	const timeout = 3 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := p.Reconcile(ctx); err != nil {
		return []store.Condition{{Type: store.APIClosed, Error: err.Error()}}
	}
	return nil
}
