package doctor

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestTryNodes(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/mesh/net/try" {
			http.NotFound(w, r)
			return
		}
		_, _ = io.WriteString(w, `[{"Check":"names","Level":"ok"}]`)
	}))
	defer server.Close()
	const count, self = 3 * defaultTrials, "node7"
	c := &membertest.Control{Tunnels: membertest.Tunnels{}}
	var nodes []*store.Node
	reports := make([]doctor.Report, count)
	for i := range count {
		n := &store.Node{}
		n.ID, n.Status.State = fmt.Sprint("node", i), swarm.NodeStateReady
		nodes = append(nodes, n)
		c.Tunnels[n.ID] = strings.TrimPrefix(server.URL, "http://")
	}
	some := tryNodes(t.Context(), c, nodes, self, false)
	if len(some.found) != defaultTrials || len(some.found[7]) != 1 || len(some.summary()) != 1 {
		t.Errorf("%d nodes tested; findings of this node: %v; summary: %v", len(some.found), some.found[7], some.summary())
	}
	delete(c.Tunnels, "node3")
	nodes[4].Status.State = swarm.NodeStateDown
	reports[4].Error = "down"
	all := tryNodes(t.Context(), c, nodes, self, true)
	all.addTo(reports)
	for i, r := range reports {
		want := doctor.OK
		switch i {
		case 3:
			want = doctor.Skipped
		case 4:
			want = ""
		}
		if want == "" && len(r.Findings) != 0 || want != "" && (len(r.Findings) != 1 || r.Findings[0].Level != want) {
			t.Errorf("node%d: %+v, want %q", i, r, want)
		}
	}
	if len(all.summary()) != 0 {
		t.Errorf("all nodes tested, but the summary is %v", all.summary())
	}
}

// fakeExaminer has one finding from its container, and no others.
type fakeExaminer struct{}

func (fakeExaminer) Examine(context.Context) doctor.Report { return doctor.Report{} }

func (fakeExaminer) CheckLinks(context.Context) []doctor.Finding { return nil }

func (fakeExaminer) TryContainer(context.Context) ([]doctor.Finding, error) {
	return []doctor.Finding{{Check: "egress"}}, nil
}

func TestExamineWithContainer(t *testing.T) {
	for state, want := range map[swarm.LocalNodeState]int{swarm.LocalNodeStateActive: 1, swarm.LocalNodeStateInactive: 0} {
		node := new(membertest.Node)
		node.SetState(state, nil)
		s := &Handlers{Node: node, Examiner: fakeExaminer{}}
		if r := s.examineWithContainer(t.Context()); len(r.Findings) != want {
			t.Errorf("%s: %+v", state, r)
		}
	}
	if _, err := new(Handlers).trySelf(member.Request{}, endpoint.None{}); err == nil {
		t.Error("no error without an Examiner")
	}
}
