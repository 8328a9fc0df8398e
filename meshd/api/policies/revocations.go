package policies

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/policies/revocation"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

func listRevocations(w http.ResponseWriter, r *http.Request, c member.Control) error {
	out, err := Revocations(r.Context(), c, r.URL.Query()["name"])
	if err == nil {
		wire.Reply(w, http.StatusOK, out)
	}
	return err
}

// Revocations returns the nodes that lack a revocation of the named objects, or of any. The objects need not exist any more.
func Revocations(ctx context.Context, c member.Control, names []string) ([]report.LateNode, error) {
	selected := func(own string) bool {
		kind, short, _ := strings.Cut(own, "/")
		return slices.ContainsFunc(names, func(name string) bool {
			return name == own || name == short || kind == "id" && strings.HasPrefix(own, name)
		})
	}
	u := access.UserOf(ctx)
	visible := func(own string) bool {
		stack, found := strings.CutPrefix(own, "stack/")
		return u.Covers("") || own == "swarm" || found && u.Covers(stack)
	}
	wanted := func(own []string) bool {
		return len(own) == 0 || slices.ContainsFunc(own, visible) && (len(names) == 0 || slices.ContainsFunc(own, selected))
	}
	out, at := []report.LateNode{}, map[string]int{}
	c.Store().View(func(v *store.View) { // first, since the end of a hold is a revocation
		for _, own := range revocation.Held(v.Whole()) {
			if wanted(own) {
				out = append(out, report.LateNode{MissingNode: report.MissingNode{Reason: report.LateHeld}, Changes: own[:1]})
			}
		}
	})
	all, err := c.Revocations(ctx)
	for _, r := range slices.Backward(all) {
		if !wanted(r.Names) {
			continue
		}
		for _, n := range r.Missing {
			if _, listed := at[n.ID]; !listed {
				at[n.ID], out = len(out), append(out, report.LateNode{MissingNode: missingNode(n), Age: time.Since(r.Time)})
			}
			if late := &out[at[n.ID]]; len(r.Names) > 0 && len(late.Changes) < report.MaxChanges {
				late.Changes = append(late.Changes, r.Names[0])
			}
		}
	}
	return out, err
}

func missingNode(n protocol.MissingNode) report.MissingNode {
	return report.MissingNode{ID: n.ID, Hostname: n.Hostname, Reason: string(n.Reason), Error: n.Error}
}
