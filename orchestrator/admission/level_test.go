package admission

import (
	"testing"

	"github.com/containerd/errdefs"
)

func TestOldNodesJoinOnlyAsWorkers(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	tokens := h.cluster().JoinTokens
	if _, err := Join(ctx(t), h.addr, parse(t, tokens.Manager), Candidate{}); !errdefs.IsFailedPrecondition(err) || h.nodes() != 1 {
		t.Errorf("got %v and %d nodes, want a refusal and 1", err, h.nodes())
	}
	_, err := Join(ctx(t), h.addr, parse(t, tokens.Worker), Candidate{})
	noError(t, err)
}
