package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// The store of a manager that has just started is empty.
func TestNodeIsAdmittedWhenTheManagerHasCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state, proposer := storetest.New()
		s := &Server{cfg: Config{Store: state}, calls: rpc.NewRateLimiter(1, 1)}
		admitted := make(chan error)
		go func() { admitted <- s.admit(rpc.WithPeer(t.Context(), certs.Identity{NodeID: "w1"}), 1) }()
		time.Sleep(time.Second)
		n := &store.Node{}
		n.ID = "w1"
		storetest.Do(t, state, proposer, func(tx *store.Tx) { tx.Create(n) })
		if err := <-admitted; err != nil {
			t.Error(err)
		}
	})
}
