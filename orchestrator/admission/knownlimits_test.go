package admission

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// The number of nodes is limited, even with a valid join token.
func TestNodesAreLimited(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	token := h.cluster().JoinTokens.Worker
	limit := func(to string) {
		noError(t, store.Transact(ctx(t), h.store, h.raft, func(tx *store.Tx) error {
			next := *tx.Cluster()
			next.Spec.Labels = map[string]string{label.MaxNodes: to}
			tx.Update(&next)
			return nil
		}))
	}
	limit("2")
	_, err := join(t, h, token)
	noError(t, err)
	if _, err := join(t, h, token); !errdefs.IsResourceExhausted(err) || !strings.Contains(err.Error(), "--max-nodes") {
		t.Errorf("node above the limit: %v", err)
	}
	limit("3")
	_, err = join(t, h, token)
	noError(t, err)
}

// Certificates cost barriers and signatures, and reports cost log entries.
func TestCallsOfKnownNodesAreLimited(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	token := h.cluster().JoinTokens.Worker
	parsed := parse(t, token)
	_, csr, err := certs.NewRequest()
	noError(t, err)
	one, err := join(t, h, token)
	noError(t, err)
	_, own, err := one.keeper.Request()
	noError(t, err)
	// A shared client would open more streams on a new connection than the server allows, before it has learned the limit.
	again := func() error {
		anonymous := rpc.NewJoinClient(parsed)
		defer anonymous.Close()
		return anonymous.Call(ctx(t), h.addr, pathJoin, joinRequest{Candidate: Candidate{Token: token, Description: current()}, CSR: csr}, nil)
	}
	noError(t, again())
	for what, call := range map[string]func() error{
		"join":  again,
		"renew": func() error { return one.client.Call(ctx(t), h.addr, pathRenew, renewRequest{CSR: own}, nil) },
	} {
		const calls = 2 * callsBurst
		answers := make(chan error, calls)
		for range calls {
			go func() { answers <- call() }()
		}
		done, refused := 0, 0
		for range calls {
			switch err := <-answers; {
			case err == nil:
				done++
			case errdefs.IsResourceExhausted(err):
				refused++
			default:
				t.Errorf("%s: %v", what, err)
			}
		}
		if done < callsBurst-1 || refused == 0 {
			t.Errorf("%s: %d accepted, %d rejected", what, done, refused)
		}
	}
	_, err = join(t, h, token) // another node is not affected
	noError(t, err)
}
