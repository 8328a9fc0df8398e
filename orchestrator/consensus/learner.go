package consensus

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// A new manager starts as a learner: it receives the log but has no vote. A voter without the log
// would count for the quorum but could not contribute to it. With two managers and a third that
// is slow to catch up, the loss of any one of them would stop all writes.

const (
	// maxLearnerLag is how many entries a learner may be behind when it gets its vote. A busy
	// leader appends that many during the check (MaxTrailingLogs of raft-autopilot).
	maxLearnerLag = 250
	// catchUpTimeout is how long AddVoter waits for a learner. After that, the manager stays a
	// learner until AddVoter is called again.
	catchUpTimeout = 5 * time.Second
)

type progressReply struct {
	LastIndex uint64
	DiskFails bool `json:",omitempty"`
}

// registerProgress handles requests for the last index of this manager's log.
func (n *Node) registerProgress() {
	n.cfg.Server.Handle(pathProgress, func(w http.ResponseWriter, _ *http.Request) {
		rpc.Reply(w, progressReply{n.raft.LastIndex(), n.Trouble() != nil})
	}, certs.RoleManager)
}

// addLearner adds a manager as a learner, if it is not one yet, and makes it a voter if it
// catches up within catchUpTimeout.
func (n *Node) addLearner(ctx context.Context, id, addr string) error {
	if m, _ := n.member(id); m.Addr != addr {
		if err := n.addServer(n.raft.AddNonvoter, id, addr); err != nil {
			return err
		}
	}
	catchUpCtx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for pause := retryDelays(); ; {
		if n.caughtUp(catchUpCtx, addr) {
			return n.addServer(n.raft.AddVoter, id, addr)
		}
		select {
		case <-time.After(pause.Next()):
		case <-n.stop:
			return errStopped()
		case <-catchUpCtx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return ctx.Err()
			}
			n.cfg.Logger.Info("new manager has not caught up and stays a learner", "node", id)
			return nil
		}
	}
}

func (n *Node) caughtUp(ctx context.Context, addr string) bool {
	commit := n.raft.CommitIndex()
	var p progressReply
	err := n.cfg.Client.Call(ctx, addr, pathProgress, nil, &p)
	return err == nil && !p.DiskFails && p.LastIndex+maxLearnerLag >= commit
}
