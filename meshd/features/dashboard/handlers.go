package dashboard

import (
	"context"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/dataplane"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/preview"
	"github.com/meshd/meshd/meshd/api/throttle"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/dashboard/dashboardapi"
	"github.com/meshd/meshd/meshd/features/volumes"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// handlers handles the requests of the dashboard's page.
type handlers struct {
	node member.Node
	// pageFiles returns the dashboard's files. The first call compresses them.
	pageFiles func() (Files, error)
	live      Live
	// activity is collected once for all dashboards that show it. streams limits them, and those that follow the state.
	activity throttle.Shared[Activity]
	meter    Meter
	streams  *semaphore.Weighted
}

// Feature returns the feature.
func Feature() feature.Feature { return feature.Feature{Routes: allRoutes} }

func allRoutes(api feature.API) []wire.Route {
	h := &handlers{
		node: api.Node, pageFiles: sync.OnceValues(PageFiles), streams: semaphore.NewWeighted(maxStreams),
		live: Live{Version: api.Version, Remains: volumes.Remains},
	}
	return []wire.Route{
		member.HandleRaw(h.node, dashboardapi.Live.Spec, h.limited(h.serveLive)),
		member.HandleRaw(h.node, dashboardapi.Activity.Spec, h.limited(h.serveActivity)),
		member.Handle(h.node, dashboardapi.PlanDrain, planDrain),
		wire.NewRoute(http.MethodGet, dashboardapi.Path, h.serveFile, access.View),
		wire.NewRoute(http.MethodGet, dashboardapi.Path+"/**", h.serveFile, access.View),
	}
}

func (h *handlers) serveFile(w http.ResponseWriter, r *http.Request) error {
	files, err := h.pageFiles()
	if err != nil {
		return err
	}
	if !files.Serve(w, r, r.PathValue("id")) {
		return fault.New(http.StatusNotFound, "page not found")
	}
	return nil
}

// maxStreams is the number of streams that dashboards read from a manager at the same time. Each page reads two or three.
const maxStreams = 256

// limited refuses further streams beyond maxStreams.
func (h *handlers) limited(handler member.ManagerHandler) member.ManagerHandler {
	return func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		if !h.streams.TryAcquire(1) {
			return fault.New(http.StatusServiceUnavailable, "too many dashboards are open at this manager: close some, or use another manager")
		}
		defer h.streams.Release(1)
		return handler(w, r, c)
	}
}

// isCurrent reports whether this node still has the control plane c. It loses it when it leaves the swarm or becomes a worker.
func (h *handlers) isCurrent(c member.Control) bool {
	now, manager := h.node.Manager()
	return manager && now.Journal() == c.Journal() // c may be wrapped for a user
}

func (h *handlers) serveLive(w http.ResponseWriter, r *http.Request, c member.Control) error {
	if err := awaitState(r.Context(), c); err != nil {
		return err
	}
	topic, err := topicOf(r, c.Store())
	if err != nil {
		return err
	}
	if whole, ok := h.node.Manager(); ok && access.UserOf(r.Context()).Covers("") {
		c = whole // these users see the same, so they share a feed
	}
	stream := h.live.Follow(c, topic)
	defer stream.Close()
	out := newEventStream(w, r)
	defer out.close()
	for h.isCurrent(c) && r.Context().Err() == nil {
		changes, err := nextWithin(r.Context(), pingInterval, stream.Next)
		changes.Time = time.Now().UnixMilli()
		switch {
		case err != nil:
			err = out.ping()
		case changes.All:
			err = out.send("state", changes)
		default:
			err = out.send("change", changes)
		}
		if err != nil {
			return nil // the client has disconnected
		}
	}
	return nil
}

// awaitState waits until a manager that has just started has the cluster's state. Until then, its store has any part of the past.
func awaitState(ctx context.Context, c member.Control) error {
	if c.HasCaughtUp() || member.CatchUp(ctx, c) == nil {
		return nil
	}
	return fault.New(http.StatusServiceUnavailable, "This manager has had no leader since it started, so it does not know the state of the "+
		`cluster. "meshctl doctor" says why the other managers do not respond.`)
}

func planDrain(r member.Request, _ endpoint.None) (report.DrainPlan, error) {
	topic, err := topicOf(r.Request, r.Control.Store())
	if err != nil {
		return report.DrainPlan{}, err
	}
	if topic.Node == "" {
		return report.DrainPlan{}, fault.Invalid("name a node")
	}
	return preview.Drain(r.Context(), r.Control.Store(), topic.Node)
}

func (h *handlers) serveActivity(w http.ResponseWriter, r *http.Request, c member.Control) error {
	out := newEventStream(w, r)
	defer out.close()
	if out.ping() != nil { // the client gets the header at once
		return nil
	}
	for h.isCurrent(c) {
		activity, err := h.activity.Do(r.Context(), func(ctx context.Context) (Activity, error) {
			return h.meter.Next(ctx, c.Store().Whole(), tunnel.Ask[observe.Activity](c.Nodes(), dataplane.GetActivity.Path))
		})
		c.Store().View(func(v *store.View) { activity = activity.VisibleIn(v) })
		if err != nil || out.send("activity", activity) != nil {
			return nil // the client has disconnected
		}
	}
	return nil
}

// topicOf returns the topic that a client asks for, by the name or ID of a service or a node.
func topicOf(r *http.Request, from *store.Store) (t Topic, err error) {
	service, node := r.URL.Query().Get("service"), r.URL.Query().Get("node")
	err = lookup.View(from, func(v *store.View) error {
		if service != "" {
			s, err := lookup.Service(v, service)
			if err != nil {
				return err
			}
			t.Service = s.ID
			return nil
		}
		if node != "" {
			n, err := lookup.Node(v, node)
			if err != nil {
				return err
			}
			t.Node = n.ID
		}
		return nil
	})
	return t, err
}

// nextWithin calls next with a time limit.
func nextWithin[T any](ctx context.Context, limit time.Duration, next func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return next(ctx)
}
