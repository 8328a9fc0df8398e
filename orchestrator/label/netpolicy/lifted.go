package netpolicy

import (
	"fmt"
	"slices"

	"github.com/meshd/meshd/overlay/policy"
)

// Lifted returns a warning if a change of a service's policy ends the enforcement in a direction.
func Lifted(service string, before, after policy.Policy) []string {
	from, to := refuses(before, before.From) && !refuses(after, after.From), refuses(before, before.To) && !refuses(after, after.To)
	var effect string
	switch {
	case !from && !to:
		return nil
	case after.Audit:
		effect = "audit mode lets all connections pass"
	case from && to:
		effect = "it may accept and make any connection"
	case from:
		effect = "it may accept any connection"
	default:
		effect = "it may make any connection"
	}
	return []string{fmt.Sprintf("this change stops enforcing network policy for %s: %s", service, effect)}
}

func refuses(p policy.Policy, side policy.Side) bool {
	return side.Closed && !p.Audit && !slices.Contains(side.Rules, policy.Rule{Peer: policy.Peer{Kind: policy.Any}})
}
