package admission

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// countingRaft counts barriers.
type countingRaft struct {
	*consensus.Node
	barriers atomic.Int64
	// before is called once, at the start of the next barrier.
	before atomic.Pointer[func()]
}

func (r *countingRaft) Barrier(ctx context.Context) error {
	r.barriers.Add(1)
	if f := r.before.Swap(nil); f != nil {
		(*f)()
	}
	return r.Node.Barrier(ctx)
}

// logText collects log output.
type logText struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// secondPort opens another control port of a manager, with a countingRaft and its own log.
func secondPort(t *testing.T, h *host) (addr string, raft *countingRaft, log *logText) {
	t.Helper()
	raft, log = &countingRaft{Node: h.raft}, &logText{}
	logger := slog.New(slog.NewTextHandler(log, nil))
	srv := rpc.NewServer(rpc.Config{Keeper: h.keeper, Logger: logger})
	New(Config{Store: h.store, Raft: raft, Logger: logger}).Register(srv)
	noError(t, srv.Listen("127.0.0.1:0"))
	life, end := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- srv.Serve(life) }()
	t.Cleanup(func() {
		end()
		noError(t, <-served)
	})
	return srv.Addr().String(), raft, log
}

func wrongToken(t *testing.T, h *host) certs.Token {
	token := parse(t, h.cluster().JoinTokens.Worker)
	token.Secret = strings.Repeat("0", len(token.Secret))
	return token
}

// expectRejected makes calls that must be rejected, and checks that few of them cause a barrier.
func expectRejected(t *testing.T, raft *countingRaft, call func() error) {
	t.Helper()
	const calls = 300
	began, before := time.Now(), raft.barriers.Load()
	for range calls {
		if err := call(); !errdefs.IsPermissionDenied(err) && !errdefs.IsResourceExhausted(err) {
			t.Fatalf("not rejected: %v", err)
		}
	}
	most := lookupsBurst + lookupsPerSecond*int64(time.Since(began).Seconds()+1)
	if n := raft.barriers.Load() - before; n == 0 || n > most {
		t.Errorf("%d barriers for %d rejected calls, want at most %d", n, calls, most)
	}
}

func TestRejectedJoinsAreLimited(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	addr, raft, log := secondPort(t, h)
	client := rpc.NewJoinClient(parse(t, h.cluster().JoinTokens.Worker))
	defer client.Close()
	_, csr, err := certs.NewRequest()
	noError(t, err)
	in := joinRequest{Candidate: Candidate{Token: wrongToken(t, h).String()}, CSR: csr}
	expectRejected(t, raft, func() error { return client.Call(ctx(t), addr, pathJoin, in, nil) })
	if lines := strings.Count(log.String(), "join request rejected"); lines == 0 || lines > 100 {
		t.Errorf("%d lines in the log", lines)
	}
	// A machine with a valid token and the same source address.
	_, err = Join(ctx(t), addr, parse(t, h.cluster().JoinTokens.Worker), Candidate{Description: current()})
	noError(t, err)
}

// A client with a join token can register fake nodes. The rate limit keeps it from quickly filling the managers' memory and log.
func TestNewNodesAreLimited(t *testing.T) {
	t.Parallel()
	const size, room = 47 << 10, 3
	h := newCluster(t)
	// Without a refill, the result does not depend on the speed of the machine.
	h.server.joinLimit.SetLimit(0)
	h.server.joinLimit.AllowN(time.Now(), joinBytesBurst-room*size-size/2)
	token := parse(t, h.cluster().JoinTokens.Worker)
	large := Candidate{Description: current()}
	large.Description.Engine.Labels["text"] = strings.Repeat("x", size)
	for range room {
		_, err := Join(ctx(t), h.addr, token, large)
		noError(t, err)
	}
	if _, err := Join(ctx(t), h.addr, token, large); !errdefs.IsResourceExhausted(err) || h.nodes() != 1+room {
		t.Errorf("got %v and %d nodes, want a rejection and %d", err, h.nodes(), 1+room)
	}
}

// Nodes that leave again at once do not count towards the limit of nodes, but the managers store each of them.
func TestNodesWithoutDescriptionAreLimited(t *testing.T) {
	s := New(Config{Store: store.New()})
	began := time.Now()
	for joined := 0; s.allowNew(&store.Node{}) == nil; joined++ {
		if allowed := 20_000 + 256*int(time.Since(began).Seconds()); joined > allowed {
			t.Fatalf("more than %d nodes may join", allowed)
		}
	}
}

func TestRejectedRenewalsAreLimited(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	addr, raft, _ := secondPort(t, h)
	client := rpc.NewJoinClient(parse(t, h.cluster().JoinTokens.Worker))
	defer client.Close()
	_, unknown, err := certs.NewRequest()
	noError(t, err)
	expectRejected(t, raft, func() error { return client.Call(ctx(t), addr, pathRenew, renewRequest{CSR: unknown}, nil) })
	// A node with an expired certificate and the same source address.
	_, known, err := h.keeper.Request()
	noError(t, err)
	noError(t, client.Call(ctx(t), addr, pathRenew, renewRequest{CSR: known}, nil))
}

// This manager has not received the rotation yet.
func TestTokenRotatedOnOtherManager(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	addr, raft, _ := secondPort(t, h)
	rotated, err := RotateTokens(h.cluster(), true, false)
	noError(t, err)
	commit := func() {
		noError(t, store.Transact(ctx(t), h.store, h.raft, func(tx *store.Tx) error { tx.Update(rotated); return nil }))
	}
	old := parse(t, h.cluster().JoinTokens.Worker)
	raft.before.Store(&commit)
	_, err = Join(ctx(t), addr, parse(t, rotated.JoinTokens.Worker), Candidate{Description: current()})
	noError(t, err)
	if _, err := Join(ctx(t), addr, old, Candidate{}); !errdefs.IsPermissionDenied(err) {
		t.Errorf("the old token: %v", err)
	}
	// The old token still matches this manager's store.
	again, err := RotateTokens(h.cluster(), true, false)
	noError(t, err)
	old, rotated = parse(t, rotated.JoinTokens.Worker), again
	raft.before.Store(&commit)
	if _, err := Join(ctx(t), addr, old, Candidate{}); !errdefs.IsPermissionDenied(err) {
		t.Errorf("token rotated on another manager: %v", err)
	}
}

func TestJoinRequestHasLimits(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	addr, _, log := secondPort(t, h)
	for what, c := range map[string]Candidate{
		"hostname":     {Description: swarm.NodeDescription{Hostname: strings.Repeat("host", 10<<10)}},
		"newline":      {Description: swarm.NodeDescription{Hostname: "a\nlevel=ERROR"}},
		"address":      {Addr: strings.Repeat("a", 10<<10)},
		"availability": {Availability: swarm.NodeAvailability(strings.Repeat("active", 1000))},
	} {
		for _, token := range []certs.Token{parse(t, h.cluster().JoinTokens.Worker), wrongToken(t, h)} {
			if _, err := Join(ctx(t), addr, token, c); !errdefs.IsInvalidArgument(err) || len(err.Error()) > 500 {
				t.Errorf("%s: %.100v", what, err)
			}
		}
	}
	if h.nodes() != 1 {
		t.Errorf("%d nodes", h.nodes())
	}
	if text := log.String(); len(text) > 4<<10 {
		t.Errorf("%d bytes were logged: %.200s", len(text), text)
	}
}

func TestTrustHasLimits(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	noError(t, ReportTrust(ctx(t), h.client, h.addr, h.keeper))
	err := h.client.Call(ctx(t), h.addr, pathTrust, Trust{TrustRoot: strings.Repeat("x", 1<<20)}, nil)
	if !errdefs.IsInvalidArgument(err) {
		t.Errorf("a root of 1 MiB: %v", err)
	}
}
