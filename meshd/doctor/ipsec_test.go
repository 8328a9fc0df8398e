package doctor

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/overlay"
)

func TestIPsec(t *testing.T) {
	if got := IPsec(overlay.IPsecPolicies{}); len(got) > 0 {
		t.Errorf("got %+v without policies, want no finding", got)
	}
	const policy = "src 0.0.0.0/0 dst 192.0.2.2/32 dir out"
	for cost, policies := range map[string]overlay.IPsecPolicies{
		"direct routing": {Tunnel: []string{policy}}, "published ports": {Responses: []string{policy}},
	} {
		got := IPsec(policies)
		if len(got) != 1 || got[0].Level != OK || !strings.Contains(got[0].Says, cost) || !strings.Contains(got[0].Says, policy) ||
			!strings.Contains(got[0].Advice, "ip xfrm policy delete") {
			t.Errorf("got %+v, want advice that names the policy and %s", got, cost)
		}
	}
}
