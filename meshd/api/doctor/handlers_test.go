package doctor_test

import (
	"errors"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

const path = "/mesh/problems"

func list(r *apitest.Rig, query string) report.Problems {
	return apitest.Decode[report.Problems](r.Do("GET", path+query, nil).Want(200, ""))
}

func withProblems(t *testing.T) *apitest.Rig {
	r := apitest.New(t)
	s := &store.Service{}
	s.ID, s.Spec.Name, s.Spec.Labels = "db", "shop_db", map[string]string{store.StackLabel: "shop"}
	r.Create(s, &store.Problem{ID: "abcd2", Severity: store.SeverityWarning}, &store.Problem{
		ID: "abcd1", Severity: store.SeverityError, Cause: "node2 is down",
		Effects: []store.Effect{{Subject: store.Subject{Stack: "shop"}, Says: "shop_db waits"}, {Says: "blog waits"}},
	})
	return r
}

func TestListOfAStack(t *testing.T) {
	r := withProblems(t)
	if got := list(r, "?stack=shop"); len(got) != 1 || got[0].Summary != "node2 is down; shop_db waits" {
		t.Errorf("got %+v, want the node with its effect on the stack", got)
	}
	r.Do("GET", path+"?stack=shpo", nil).Want(404, "shpo")
	r.Control.BarrierErr = errors.New("no leader")
	if got := list(r, "?stack=shop"); len(got) != 2 || got[0].Reason != report.ReasonNoLeader {
		t.Errorf("got %+v, want the lack of a leader first", got)
	}
}

func TestSilence(t *testing.T) {
	r := withProblems(t)
	for _, bad := range []string{"", "2", "2w", "366d", "0s", "-1h", "9000h"} {
		r.Do("POST", path+"/abcd1/silence", report.SilenceRequest{For: bad}).Want(400, "such as 30m")
	}
	r.Do("POST", path+"/abcd/silence", `{"For":"2h"}`).Want(400, "2 problems begin")
	r.Do("POST", path+"/ffff/silence", `{"For":"2h"}`).Want(404, "ffff")
	r.Do("POST", path+"/abcd1/unsilence", nil).Want(404, "silenced problem")
	r.Do("POST", path+"/abcd1/silence", `{"For":"1h"}`).Want(200, "abcd1")
	r.Do("POST", path+"/abcd1/silence", `{"For":"9h"}`).Want(200, "abcd1")
	if got := list(r, ""); time.Until(got[0].SilencedUntil) < 8*time.Hour || got[0].SilencedBy == "" || !got[1].SilencedUntil.IsZero() {
		t.Errorf("got %+v, want only the first silenced, for 9 hours", got)
	}
	r.Control.Store().View(func(v *store.View) {
		if got := v.Silence("abcd1").Severity; got != store.SeverityError {
			t.Errorf("the silence covers %q, want the severity of its problem", got)
		}
	})
	r.Do("POST", path+"/abcd/unsilence", nil).Want(200, "")
	if got := list(r, ""); !got[0].SilencedUntil.IsZero() {
		t.Errorf("got %+v, want no silence", got)
	}
}
