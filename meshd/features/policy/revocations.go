package policy

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/meshd/plan/revocation"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

func listRevocations(r member.Request) ([]policyapi.LateNode, error) {
	return lateNodes(r.Context(), r.Control, r.URL.Query()["name"])
}

// lateNodes returns the nodes that lack a revocation of the named objects, or of any. The objects need not exist any more.
func lateNodes(ctx context.Context, c member.Control, names []string) ([]policyapi.LateNode, error) {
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
	out, at := []policyapi.LateNode{}, map[string]int{}
	c.Store().View(func(v *store.View) { // first, since the end of a hold is a revocation
		for _, own := range revocation.Held(v.Whole()) {
			if wanted(own) {
				out = append(out, policyapi.LateNode{MissingNode: policyapi.MissingNode{Reason: policyapi.LateHeld}, Changes: own[:1]})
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
				at[n.ID], out = len(out), append(out, policyapi.LateNode{MissingNode: missingNode(n), Age: time.Since(r.Time)})
			}
			if late := &out[at[n.ID]]; len(r.Names) > 0 && len(late.Changes) < policyapi.MaxChanges {
				late.Changes = append(late.Changes, r.Names[0])
			}
		}
	}
	return out, err
}

func missingNode(n protocol.MissingNode) policyapi.MissingNode {
	return policyapi.MissingNode{ID: n.ID, Hostname: n.Hostname, Reason: string(n.Reason), Error: n.Error}
}
