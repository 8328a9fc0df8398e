package netpolicy

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/overlay/policy"
)

func TestLifted(t *testing.T) {
	closed, all := policy.Side{Closed: true}, policy.Side{Closed: true, Rules: []policy.Rule{{Peer: policy.Peer{Kind: policy.Any}}}}
	deny := policy.Policy{From: closed, To: closed}
	for want, weaker := range map[string]policy.Policy{
		"accept and make": {}, "may accept any": {To: closed}, "may make any": {From: closed, To: all}, "audit": {From: closed, To: closed, Audit: true},
	} {
		if got := Lifted("db", deny, weaker); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if got := append(Lifted("db", weaker, deny), Lifted("db", weaker, weaker)...); got != nil {
			t.Errorf("%s: got %q, want no warning", want, got)
		}
	}
}
