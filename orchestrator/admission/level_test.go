package admission

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/label"
)

func TestWhichReleasesJoin(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	tokens := h.cluster().JoinTokens
	for _, c := range []struct{ token, capability, version, refusal string }{
		{tokens.Worker, "", "", "too old (version unknown)"},
		{tokens.Worker, "4", "0.0.0~1", "too old (version 0.0.0~1)"},
		{tokens.Worker, "4", "0.7.0", "too old (version 0.7.0)"},
		{tokens.Manager, "5", "0.8.0", "cannot become a manager"},
		{tokens.Worker, "5", "0.8.0", ""},
	} {
		candidate := Candidate{DataAddr: netip.MustParseAddr("127.0.0.2")}
		candidate.Description.Engine.Labels = map[string]string{label.Capability: c.capability, label.Version: c.version}
		_, err := Join(ctx(t), h.addr, parse(t, c.token), candidate)
		if c.refusal == "" {
			noError(t, err)
		} else if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), c.refusal) || h.nodes() != 1 {
			t.Errorf("version %q: got %v and %d nodes, want %q and 1", c.version, err, h.nodes(), c.refusal)
		}
	}
}
