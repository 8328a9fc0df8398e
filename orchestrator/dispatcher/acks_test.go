package dispatcher

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

// pipeCaller passes the calls of one dispatcher to another, encoded as JSON.
type pipeCaller struct {
	mu   sync.Mutex
	to   *Dispatcher
	fail error
}

func (w *pipeCaller) Call(ctx context.Context, _, path string, in, out any) error {
	w.mu.Lock()
	to, fail := w.to, w.fail
	w.mu.Unlock()
	if fail != nil {
		return fail
	}
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	handlers, reply := routes{}, httptest.NewRecorder()
	to.Register(handlers)
	handlers[path](reply, httptest.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(body)))
	if reply.Code != http.StatusOK {
		return errors.New(reply.Body.String())
	}
	return json.Unmarshal(reply.Body.Bytes(), out)
}

type routes map[string]http.HandlerFunc

func (r routes) Handle(path string, h http.HandlerFunc, _ ...certs.Role) { r[path] = h }

// follower is Config.Leader of a manager that does not lead.
func follower() (string, string, bool) { return "n1", "n1:2377", false }

// Followers send a new leader the acknowledgements of all nodes that have a session with them.
func TestNewLeaderGetsAcks(t *testing.T) {
	w := newTestCluster(t)
	first, second := w.start(Config{}), w.start(Config{})
	caller := &pipeCaller{to: first}
	f := w.start(Config{Config: liveness.Config{Leader: follower, Caller: caller, Relay: 20 * time.Millisecond}})
	connect(t, f, "n2")
	f.liveness.Heartbeat("n2")
	for _, node := range []string{"n2", "n3"} {
		f.liveness.Ack(node, protocol.Ack{Networks: map[string]uint64{dispatchertest.UserNet: 7}})
	}
	eventually.True(t, "the acknowledgements at the first leader", func() bool {
		return first.liveness.Acked("n2", dispatchertest.UserNet) == 7 && first.liveness.Acked("n3", dispatchertest.UserNet) == 7
	})
	caller.mu.Lock()
	caller.to = second
	caller.mu.Unlock()
	f.liveness.Heartbeat("n2") // relayed without new acknowledgements
	eventually.True(t, "the acknowledgements at the second leader", func() bool { return second.liveness.Acked("n2", dispatchertest.UserNet) == 7 })
	if held := second.liveness.Acked("n3", dispatchertest.UserNet); held != 0 {
		t.Errorf("the follower relayed revision %d for n3, which has no session with it", held)
	}
}

// A node that acknowledges networks that do not exist must not keep its manager from relaying the
// acknowledgements of other nodes.
func TestAcksAreLimited(t *testing.T) {
	w := newTestCluster(t)
	leader := w.start(Config{})
	caller := &pipeCaller{to: leader, fail: errors.New("the leader is away")}
	f := w.start(Config{Config: liveness.Config{Leader: follower, Caller: caller, Relay: 20 * time.Millisecond}})
	ackOf := func(count int) protocol.Ack {
		a := protocol.Ack{Networks: map[string]uint64{}}
		for i := range count {
			a.Networks[fmt.Sprintf("%025d", i)] = 1
		}
		return a
	}
	if err := f.recordAck("n1", ackOf(protocol.MaxAckNetworks+1)); !errdefs.IsInvalidArgument(err) {
		t.Errorf("too many networks: %v", err)
	}
	if err := f.recordAck("n1", protocol.Ack{Networks: map[string]uint64{strings.Repeat("n", 1000): 1}}); !errdefs.IsInvalidArgument(err) {
		t.Errorf("network with a long ID: %v", err)
	}
	w.Change(func(tx *store.Tx) {
		for i := range 8 {
			tx.Create(&store.Node{Node: swarm.Node{ID: fmt.Sprint("w", i)}})
		}
	})
	for i := range 8 { // more than one request to the leader can have
		if err := f.recordAck(fmt.Sprint("w", i), ackOf(protocol.MaxAckNetworks)); err != nil {
			t.Error(err)
		}
	}
	f.recordAck("n2", protocol.Ack{Networks: map[string]uint64{dispatchertest.UserNet: 7}})
	caller.mu.Lock()
	caller.fail = nil
	caller.mu.Unlock()
	eventually.True(t, "the acknowledgement of n2 at the leader", func() bool { return leader.liveness.Acked("n2", dispatchertest.UserNet) == 7 })
}

func TestAckWithInvalidNetworkID(t *testing.T) {
	for id, ok := range map[string]bool{store.NewID(): true, "<<<<<<<<<<<<<<<<<<<<<<<<<": false, "": false, store.NewID() + "0": false} {
		if err := checkAck(protocol.Ack{Networks: map[string]uint64{id: 1}}); (err == nil) != ok {
			t.Errorf("%q: %v", id, err)
		}
	}
}
