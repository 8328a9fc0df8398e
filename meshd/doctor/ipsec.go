package doctor

import "github.com/meshd/meshd/overlay"

// IPsec names the host's IPsec policies that slow packets down. They are no problem, since the host may need them.
func IPsec(policies overlay.IPsecPolicies) (out []Finding) {
	add := func(names []string, cost string) {
		if len(names) == 0 {
			return
		}
		f := Pass("IPsec", "%s: %s", cost, Some(names))
		f.Advice = `"ip xfrm policy" lists all policies. If one is a leftover, remove it with "ip xfrm policy delete" and its text above`
		out = append(out, f)
	}
	add(policies.Tunnel, "direct routing and the tunnel's shortcut are off, which costs CPU time, "+
		"since these policies may apply to packets between nodes")
	add(policies.Responses, "responses of published ports take a slower path through the kernel, since these policies may apply to them")
	return out
}
