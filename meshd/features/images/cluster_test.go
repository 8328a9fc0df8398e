package images

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

var (
	app     = sources.Name{Repository: "app", Tag: "1", Digest: "sha256:" + strings.Repeat("a", 64)}
	appRef  = app.Tagged() + "@" + app.Digest
	errDown = errors.New("connection refused")
)

const pullTime, fetchTime = 30 * time.Second, 5 * time.Second

// cluster simulates the nodes n0, n1 and so on, with a service of the image app. n0 is the manager.
type cluster struct {
	t        *testing.T
	store    *store.Store
	proposer store.Proposer
	resign   func()

	mu     sync.Mutex
	server *server
	// has lists the nodes with the image, and silent those that reach no manager.
	has, silent map[string]bool
	pulls       int
	registry    func(ctx context.Context, node string) error
}

func simulate(t *testing.T, nodes int, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, has: map[string]bool{}, silent: map[string]bool{}, resign: func() {}}
		c.registry = func(context.Context, string) error { return nil }
		c.store, c.proposer = storetest.New()
		template := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: appRef}}
		c.create(&store.Cluster{Level: store.Capability}, &store.Spec{ServiceID: "web", Template: template},
			&store.Service{Service: swarm.Service{ID: "web", Spec: swarm.ServiceSpec{TaskTemplate: template}}})
		for _, id := range names(nodes) {
			c.create(&store.Node{Node: swarm.Node{ID: id, Description: store.WithVersion(swarm.NodeDescription{Hostname: id}, "test")}})
		}
		c.node("n0", func(n *store.Node) { n.Spec.Role = swarm.NodeRoleManager })
		c.elect()
		defer func() { c.resign() }()
		test(c)
	})
}

func names(n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint("n", i))
	}
	return out
}

func (c *cluster) locked(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

func (c *cluster) create(objects ...store.Object) {
	storetest.Create(c.t, c.store, c.proposer, objects...)
}
func (c *cluster) change(fn func(*store.Tx)) { storetest.Do(c.t, c.store, c.proposer, fn) }

func (c *cluster) node(id string, fn func(*store.Node)) {
	c.change(func(tx *store.Tx) {
		next := *tx.Node(id)
		fn(&next)
		tx.Update(&next)
	})
}

// elect replaces the leader by one that knows only the store.
func (c *cluster) elect() {
	c.resign()
	s := newServer(serverConfig{
		Store: c.store, Confirm: func(context.Context) error { return nil }, Leader: func() (rpc.Caller, string) { return nil, "" }, Nodes: c, Log: slog.New(slog.DiscardHandler),
	})
	c.locked(func() { c.server = s })
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { s.lead(ctx, c.proposer) })
	c.resign = func() { cancel(); wg.Wait() }
	synctest.Wait()
}

func (c *cluster) client(node string) sources.Client {
	return sources.Client{Call: func(ctx context.Context, _ string, in, out any) (err error) {
		c.mu.Lock()
		s, silent := c.server, c.silent[node]
		c.mu.Unlock()
		if silent {
			return errdefs.ErrUnavailable
		}
		req := in.(protocol.ImageRequest)
		if err = req.Validate(); err == nil {
			*out.(*protocol.ImageReply), err = s.route(ctx, relayed{req, node})
		}
		return err
	}}
}

func (c *cluster) holds(node string) (has bool) {
	c.locked(func() { has = c.has[node] })
	return has
}

func (c *cluster) obtain(ctx context.Context, node string) error {
	if c.holds(node) {
		return nil
	}
	got := func(err error) error {
		c.locked(func() { c.has[node] = err == nil })
		return err
	}
	return c.client(node).Obtain(ctx, appRef, sources.Ways{
		Wait: func(string) {},
		Pull: func(ctx context.Context) error {
			c.locked(func() { c.pulls++ })
			tick.Sleep(ctx, pullTime)
			return got(c.registry(ctx, node))
		},
		Fetch: func(ctx context.Context, from protocol.ImageSource) error {
			if !c.holds(from.NodeID) {
				return errdefs.ErrNotFound
			}
			tick.Sleep(ctx, fetchTime)
			return got(c.client(from.NodeID).Permit(ctx, appRef, node))
		},
	})
}

// RoundTrip is the tunnel.
func (c *cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	keepHandler(func(ctx context.Context, _ string) error { return c.obtain(ctx, r.URL.Host) }).ServeHTTP(w, r)
	return w.Result(), nil
}

func (c *cluster) task(node string, state swarm.TaskState) {
	c.create(&store.Task{Task: swarm.Task{ID: store.NewID(), ServiceID: "web", NodeID: node, Status: swarm.TaskStatus{State: state}}})
}

// start gives nodes a task. wait checks their results, the time since the start, and the number of all pulls.
func (c *cluster) start(nodes ...string) (wait func(want error, within time.Duration, pulls int)) {
	began, results := time.Now(), make(chan error, len(nodes))
	for _, node := range nodes {
		c.task(node, swarm.TaskStatePreparing)
		go func() { results <- c.obtain(c.t.Context(), node) }()
	}
	synctest.Wait()
	return func(want error, within time.Duration, pulls int) {
		c.t.Helper()
		for range nodes {
			if err := <-results; !errors.Is(err, want) {
				c.t.Fatalf("a node got the error %v, want %v", err, want)
			}
		}
		c.locked(func() {
			if took := time.Since(began); took > within || c.pulls != pulls {
				c.t.Errorf("%d pulls in %v, want %d within %v", c.pulls, took, pulls, within)
			}
		})
	}
}
