package services

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// withoutDB is the scope of a user whose stacks lack the service db.
type withoutDB struct{ store.Scope }

func (withoutDB) Sees(_ *store.View, o store.Object) bool {
	s, service := o.(*store.Service)
	_, node := o.(*store.Node)
	return node || service && s.ID != "db"
}

func TestRequests(t *testing.T) {
	_, c := membertest.New(t)
	c.Create(t, membertest.SwarmNode("mute", "mute", swarm.NodeRoleWorker, swarm.NodeStateReady))
	for _, name := range []string{"web", "api", "db"} {
		s := &store.Service{SpecVersion: 1}
		s.ID, s.Spec.Name, s.Spec.Labels = name, name, map[string]string{label.Protocol: "80/http"}
		c.Create(t, s)
	}
	answer := nodes(func(r *http.Request) string {
		if r.URL.Host == "mute" {
			return ""
		}
		return strings.ReplaceAll(`[{"Service":"web","Host":"a.example"},{"Service":"api","Caller":"web"},{"Service":"api","Caller":"db"},
			{"Service":"db","Caller":"api"},{"Service":"api","Caller":"gone"},{"Service":"gone","Caller":"web"}]`, "}", `,"Results":[75,25],"Seconds":50}`)
	})
	for _, test := range []struct {
		from          *store.Store
		service, want string
	}{
		{c.Store(), "", "[(others)>api db>api web>api api>db a.example>web]"},
		{c.Store(), "db", "[db>api api>db]"},
		{c.Store().Within(withoutDB{}), "", "[web>api a.example>web]"},
	} {
		got := collectRequests(t.Context(), test.from, answer, test.service)
		var pairs []string
		for _, r := range got.Requests {
			if pairs = append(pairs, r.Caller+r.Host+">"+r.Service); r.Rate != 4 || r.Errors != 0.25 {
				t.Errorf("got %+v, want 4 a second from two nodes, of which a quarter fail", r)
			}
		}
		if fmt.Sprint(pairs) != test.want || len(got.Missing) != 1 || !strings.Contains(got.Missing[0].Reason, "404") {
			t.Errorf("got %v without %v, want %s without the node that fails", pairs, got.Missing, test.want)
		}
	}
}
