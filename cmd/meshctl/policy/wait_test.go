package policy

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
)

func TestAfterDeploy(t *testing.T) {
	missing := func(changed bool, node, reason string) http.HandlerFunc {
		return clitest.Answer(policyapi.Policy{
			Workloads: []policyapi.WorkloadPolicy{{Mode: policyapi.PolicyEnforced}}, Changed: changed,
			Missing: []policyapi.MissingNode{{ID: node, Hostname: node, Reason: reason}},
		})
	}
	fails := func(status int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, `{"message":"no"}`, status) }
	}
	const confirmed, failed = "Network policy is in force.\n", "the change is stored, but network policy is not confirmed: "
	type responses = []http.HandlerFunc // the last one is repeated
	for name, c := range map[string]struct {
		labelled  bool
		timeout   time.Duration
		responses responses
		want      string
	}{
		"no policy":    {false, time.Minute, responses{clitest.Answer(policyapi.Policy{})}, ""},
		"only Docker":  {false, time.Minute, responses{fails(404)}, ""},
		"proxy":        {true, time.Minute, responses{fails(403)}, "Warning: cannot tell whether network policy is in force: no\n"},
		"election":     {true, time.Minute, responses{fails(503), clitest.Answer(policyapi.Policy{})}, "No network policy applies.\n"},
		"no leader":    {true, 0, responses{fails(503)}, "the change is stored, but cannot tell whether network policy is in force: no"},
		"busy cluster": {true, time.Minute, responses{missing(true, "a", pending), missing(true, "b", pending)}, confirmed},
		"slow node":    {true, 2 * poll, responses{missing(true, "a", pending)}, failed + "node a has not acknowledged the rules yet"},
		"silent node":  {false, 0, responses{missing(true, "a\x1b", "silent")}, failed + `node a\x1b is silent`},
		"same rules":   {true, time.Minute, responses{missing(false, "a", "down")}, "Warning: network policy is not confirmed: node a is down\n"},
	} {
		var requests atomic.Int64
		var out strings.Builder
		daemon := clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
			c.responses[min(int(requests.Add(1)), len(c.responses))-1](w, r)
		})
		if err := (Waiter{Daemon: daemon, Timeout: c.timeout, Out: &out, Err: &out}).AfterDeploy(t.Context(), []string{"id"}, c.labelled); err != nil {
			fmt.Fprint(&out, err)
		}
		if out.String() != c.want {
			t.Errorf("%s: got %q, want %q", name, out.String(), c.want)
		}
	}
}

func TestWaitNamesWhatIsNotEnforced(t *testing.T) {
	for want, p := range map[string]policyapi.Policy{
		"not confirmed: the new version of web": {Held: []string{"web"}},
		"some services in audit mode": {
			Workloads: []policyapi.WorkloadPolicy{{Mode: policyapi.PolicyAudited}}, Restricted: []string{"192.0.2.0/24"},
		},
	} {
		var out strings.Builder
		mux := http.NewServeMux()
		mux.Handle(policyapi.List.Path, clitest.Answer(p))
		err := Waiter{Daemon: clitest.Daemon(t, mux.ServeHTTP), Out: &out, Err: &out}.wait(t.Context())
		if got := fmt.Sprint(&out, err); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAfterChange(t *testing.T) {
	late := func(reason string, age time.Duration, changes ...string) http.HandlerFunc {
		return clitest.Answer([]policyapi.LateNode{{MissingNode: policyapi.MissingNode{ID: "a", Reason: reason}, Age: age, Changes: changes}})
	}
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	for name, c := range map[string]struct {
		response http.HandlerFunc
		fails    bool
		want     string
	}{
		"only Docker":  {status(404), false, ""},
		"proxy":        {status(403), false, ""},
		"server error": {status(500), true, "cannot tell"},
		"repeated":     {late(pending, time.Hour, "web"), true, "node a (pending)"},
		"restart":      {late("down", 0), false, "Warning: node a (down)"},
		"held":         {late(policyapi.LateHeld, 0, "web"), true, "web has not started"},
		"stuck update": {late(policyapi.LateUpdating, 0, "web"), true, "keeps its host port"},
	} {
		var out strings.Builder
		err := Waiter{Daemon: clitest.Daemon(t, c.response), Err: &out}.AfterChange(t.Context(), time.Now(), nil)
		if got := fmt.Sprint(&out, err); err != nil != c.fails || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q and failure %v", name, got, c.want, c.fails)
		}
	}
}

func TestWaitLastsWhileAnUpdateProceeds(t *testing.T) {
	var requests atomic.Int64
	daemon := clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		clitest.Answer(slices.Repeat([]policyapi.LateNode{
			{MissingNode: policyapi.MissingNode{Reason: policyapi.LateUpdating}},
		}, 13-int(requests.Add(1))))(w, r)
	})
	if err := (Waiter{Daemon: daemon, Timeout: 10 * poll, Patient: true}).AfterChange(t.Context(), time.Now(), nil); err != nil {
		t.Error(err)
	}
}
