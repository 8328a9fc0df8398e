// Package stacks handles stacks as a whole, of which Docker's API knows only a label.
//
// meshctl sends the usual requests of a deploy to a draft, and then has it compared or stored (draft.go, drafts.go). Other clients
// change the cluster request by request, and their deploys are recognized by the order of these (sessions.go). They cannot use a draft,
// because they send no commit, and expect each response to mean that the change is stored. Both ways record deploys with history.Book.
//
// A draft is a copy of the store that records the transactions of the ordinary handlers. A deploy repeats them on the real store, as one batch. So
// handlers change things only with store.Transact and member.Effect.
//
// Changes of more than 2.5 MiB are stored in several steps, which a failure of the manager can interrupt. meshctl works like the other
// clients behind a proxy that passes only Docker's API.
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
		wire.NewRoute(http.MethodPost, report.DraftsPath+"create", member.OnManager(h.Node, h.createDraft), access.Deploy),
		wire.NewRoute(http.MethodDelete, report.DraftsPath+"*", h.removeDraft, access.Deploy),
		wire.NewRoute(http.MethodPost, report.StacksPath+"*/check", member.OnManager(h.Node, h.check), access.Deploy),
		wire.NewRoute(http.MethodGet, report.StacksPath+"*/history", member.OnManager(h.Node, h.history), access.View),
		wire.NewRoute(http.MethodGet, report.StacksPath+"*/origin", member.OnManager(h.Node, origin), access.Deploy),
		wire.NewRoute(http.MethodPost, report.StacksPath+"*/origin", member.OnManager(h.Node, setOrigin), access.Deploy),
		wire.NewRoute(http.MethodPost, report.StacksPath+"*/rollback", member.OnManager(h.Node, h.rollback), access.Operate),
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
