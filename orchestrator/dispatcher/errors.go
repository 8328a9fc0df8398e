package dispatcher

import (
	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Reasons for which a manager ends a session.
var (
	errStopped  = rpc.Errorf(errdefs.ErrUnavailable, "this manager is shutting down")
	errReplaced = rpc.Errorf(errdefs.ErrUnavailable, "the node opened another session")
	errBehind   = rpc.Errorf(errdefs.ErrUnavailable, "the node has missed too many changes of other nodes")
	errCutOff   = rpc.Errorf(errdefs.ErrUnavailable, "this manager cannot reach the leader")
)

// errUnknownNode returns the error for a node that is not in the store. It has a certificate, so this manager may lag, or
// the node left before its first session.
func errUnknownNode(node string) error {
	return rpc.Errorf(errdefs.ErrUnavailable, "node %s is not known to this manager", node)
}
