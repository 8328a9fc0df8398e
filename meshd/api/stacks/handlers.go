// Package stacks deploys and rolls back a stack as one unit, and serves its history. In Docker's API, a stack is only a label on separate
// objects.
//
// There are two kinds of deploys, and both are recorded with history.Book:
//
//   - meshctl sends the usual requests of a deploy to a draft, and then previews or commits the draft (draft.go, drafts.go).
//   - Other clients change the cluster one request at a time, and this package recognizes a deploy by the order of the requests
//     (sessions.go). These clients cannot use a draft, because they send no commit, and expect each response to mean that the change is
//     stored. meshctl also deploys like this behind a proxy that passes only Docker's API.
//
// A draft is a private copy of the store that records the transactions of the ordinary handlers. A commit replays them on the real store as
// one batch. Handlers must therefore make all changes through store.Transact and member.Effect.
//
// A commit of more than 2.5 MiB takes several batches, so a failure of the manager can interrupt it.
package stacks

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/store"
)

// Config configures Handlers.
type Config struct {
	Node member.Node
	// Ports are the ports of meshd itself, which services cannot publish.
	Ports spec.NodePorts
	// Route finds and calls the handler of any request.
	Route wire.Handler
	Log   *slog.Logger
}

// Handlers handles requests for stacks.
type Handlers struct {
	Config
	drafts   drafts
	sessions sessions
}

// New returns the handlers.
func New(c Config) *Handlers {
	return &Handlers{Config: c, drafts: drafts{all: map[string]*draft{}}, sessions: sessions{Config: c, all: map[sessionKey]*session{}}}
}

// Routes returns the routes of all handlers, except for those below a draft.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		member.Handle(h.Node, report.CreateDraft, h.createDraft),
		member.Handle(h.Node, report.RemoveDraft, h.removeDraft),
		member.Handle(h.Node, report.CheckStack, h.check),
		member.HandleList(h.Node, report.ListDeploys, h.history),
		member.Handle(h.Node, report.GetOrigin, origin),
		member.Handle(h.Node, report.SetOrigin, setOrigin),
		member.Handle(h.Node, report.RollBackStack, h.rollback),
	}
}

// Serve passes a request on to Route, as a part of a draft or of a deploy if it is one. conn is the client's connection, or nil.
func (h *Handlers) Serve(w http.ResponseWriter, r *http.Request, conn net.Conn) error {
	after, drafted := strings.CutPrefix(r.URL.Path, report.DraftsPath)
	if id, rest, below := strings.Cut(after, "/"); drafted && below {
		if err := wire.Require(r, access.Deploy); err != nil {
			return err
		}
		return h.serveDraft(w, r, id, "/"+rest)
	}
	return h.sessions.serve(w, r, conn)
}

// Closed ends the deploys of a connection that was closed. byClient is false if the server is stopping.
func (h *Handlers) Closed(conn net.Conn, byClient bool) {
	h.sessions.finish(conn, func(s *session) { s.complete = s.complete && byClient })
}

// closeTime is enough to close the deploy of a client that has just exited.
const closeTime = 2 * time.Second

// awaitClosed waits for at most closeTime until a stack has no open deploy, and reports whether it has none.
func awaitClosed(ctx context.Context, c member.Control, stack string) bool {
	ctx, cancel := context.WithTimeout(ctx, closeTime)
	defer cancel()
	return c.Store().Await(ctx, func(v *store.View) bool { return !v.Deploying(stack) }) == nil
}

func bookOf(c member.Control) history.Book { return history.Book{Store: c.Store(), Proposer: c} }
