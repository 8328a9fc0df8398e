package wake

import (
	"log/slog"
	"testing"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/overlay/policy"
)

func TestConnectionsBeyondTheLimitAreCounted(t *testing.T) {
	h := NewParker(func(string, string) {}, slog.New(slog.DiscardHandler))
	defer h.Close()
	h.Set([]plan.Hold{{Service: "s"}}, policy.State{})
	h.counts["s"] = maxHeld
	h.Hold(ebpf.SYN{})
	want := overlimit.Status{Limit: overlimit.HeldConnections, Value: maxHeld, Service: "s", Total: 1, Problem: true}
	if got := h.Limits.Read(); len(got) != 1 || got[0] != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
