package floating

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/floating/floatingapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/floating"
)

const one = "/192.0.2.10"

// apiCluster is a manager with the real loop, and two nodes that do what it says once a second.
type apiCluster struct {
	*membertest.Control
	t    *testing.T
	node *membertest.Node

	mu sync.Mutex
	// says has the current statuses by node. fixed replaces what a node would say. A stuck cluster moves nothing.
	says   Responses
	fixed  map[string]floating.Status
	stuck  bool
	silent string
}

func simulateAPI(t *testing.T, test func(*apiCluster)) {
	synctest.Test(t, func(t *testing.T) {
		node, control := membertest.New(t)
		c := &apiCluster{Control: control, t: t, node: node, says: Responses{}, fixed: map[string]floating.Status{}}
		node.SetState(swarm.LocalNodeStateActive, c)
		go newCandidateLoop(c.Store(), c, slog.New(slog.DiscardHandler)).Run(t.Context())
		go func() {
			for tick.Sleep(t.Context(), time.Second) {
				store.Transact(t.Context(), c.Store(), c, c.step)
			}
		}()
		test(c)
	})
}

func (c *apiCluster) set(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

func (c *apiCluster) step(tx *store.Tx) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range tx.Nodes() {
		c.says[n.ID] = nil
		for _, a := range tx.Addresses() {
			claim := a.Last
			switch {
			case c.stuck:
			case a.MoveTo != "":
				claim = floating.Ownership{Node: a.MoveTo, Term: claim.Term + 1}
			case len(a.Candidates) > 0 && !slices.Contains(a.Candidates, claim.Node):
				claim = floating.Ownership{Node: a.Candidates[0], Term: claim.Term + 1}
			}
			s, fixed := c.fixed[n.ID]
			if s.ID = a.ID; !fixed {
				s.Claim, s.Holds = claim, claim.Node == n.ID
			}
			c.says[n.ID] = append(c.says[n.ID], s)
		}
		if c.BarrierErr == nil {
			Record(tx, n.ID, AddressReport{Statuses: c.says[n.ID]})
		}
	}
	return nil
}

func (c *apiCluster) Nodes() http.RoundTripper { return c }

func (c *apiCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.URL.Host == c.silent {
		return nil, errors.New("no response")
	}
	w := httptest.NewRecorder()
	wire.Reply(w, http.StatusOK, AddressReport{Statuses: c.says[r.URL.Host]})
	return w.Result(), nil
}

// call returns the body of a response, or the error.
func (c *apiCluster) call(ctx context.Context, method, path, body string) string {
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, floatingapi.List.Path+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	for _, route := range routes(feature.API{Node: c.node}) {
		if route.Match(r, strings.Split(r.URL.Path, "/")[1:]) {
			if err := route.Serve(w, r); err != nil {
				return err.Error()
			}
		}
	}
	return w.Body.String()
}

func (c *apiCluster) want(method, path, body, want string) {
	c.t.Helper()
	if got := c.call(c.t.Context(), method, path, body); !strings.Contains(got, want) {
		c.t.Errorf("%s %s %s: got %s, want %s", method, path, body, got, want)
	}
}

func TestLifeOfAnAddress(t *testing.T) {
	simulateAPI(t, func(c *apiCluster) {
		c.want("POST", one+"/create", "{}", `"State":"active","Node":"node1","NodeID":"node1id","Standby":["node2"]`)
		c.want("POST", "/::ffff:192.0.2.10/create", "{}", "already exists")
		c.want("POST", one+"/move", "{}", `"State":"active","Node":"node2"`)
		c.want("POST", one+"/move", `{"To":"node2"}`, `"Moves":1`)
		c.want("POST", one+"/update", `{"AddConstraints":["node.role==nothing"]}`, "no node can hold")
		c.want("POST", one+"/update", `{"AddConstraints":["node.role == manager"]}`, `"Node":"node1"`)
		c.want("POST", one+"/move", "{}", "node2: it does not satisfy node.role==manager")
		c.want("POST", one+"/update", `{"RemoveConstraints":["node.role==worker"]}`, "has no constraint")
		c.want("POST", one+"/update", `{"RemoveConstraints":["node.role== manager"]}`, `"Standby":["node2"]`)
		c.want("POST", one+"/move", "{}", `"Node":"node2"`)
		Vacate(c.t.Context(), c, "node2")
		c.want("GET", "", "", `"Node":"node1"`)

		s := &store.Service{}
		s.ID, s.Spec.Name, s.Spec.Labels = "id", "billing", map[string]string{label.Egress: "2001:db8::1,192.0.2.10"}
		c.Create(c.t, s)
		c.want("DELETE", one, "", "billing")
		c.Change(c.t, func(tx *store.Tx) error { tx.Remove(tx.Service("id")); return nil })
		s = &store.Service{}
		s.ID, s.Spec.Name, s.Spec.Labels = "other", "web", map[string]string{label.Publish: "192.0.2.10"}
		c.Create(c.t, s)
		c.want("DELETE", one, "", `"Unconfirmed":null,"Publishers":["web"]`)
		c.set(func() {
			if len(c.says["node1id"]) > 0 {
				c.t.Error("the removal returned while the node had the address")
			}
		})
		c.want("DELETE", one, "", "not found")
	})
}

func TestHookTimeout(t *testing.T) {
	simulateAPI(t, func(c *apiCluster) {
		c.want("POST", one+"/create", `{"HookTimeout":90000000000}`, "has no hook")
		c.want("POST", one+"/create", `{"Hook":"h","HookTimeout":90}`, "between 1s and 3m")
		slowly := func(action, body, want string) {
			c.set(func() { c.stuck = true })
			time.AfterFunc(170*time.Second, func() { c.set(func() { c.stuck = false }) })
			c.want("POST", one+action, body, want)
		}
		slowly("/create", `{"Hook":"h","HookTimeout":180000000000}`, `"Node":"node1"`)
		c.want("POST", one+"/update", `{"HookTimeout":181000000000}`, "between 1s and 3m")
		c.want("POST", one+"/update", `{"Witness":""}`, `"HookTimeout":180000000000`)
		slowly("/move", "{}", `"Node":"node2"`)
		c.want("POST", one+"/update", `{"HookTimeout":30000000000}`, `"HookTimeout":30000000000`)
		slowly("/move", "{}", "has not moved")
	})
}

func TestFailedCreationLeavesNothing(t *testing.T) {
	simulateAPI(t, func(c *apiCluster) {
		c.want("POST", "/224.0.0.1/create", "{}", "special address")
		c.want("POST", "/10.255.3.4/create", "{}", "network ingress")
		for body, want := range map[string]string{
			`{"Hook":"../sh"}`: "invalid hook", `{"Interface":"a b"}`: "name of an interface", `{"Witness":"2001:db8::1"}`: "same IP version",
			`{"Constraints":["x"]}`: "invalid constraint", `{"Constraints":["node.id==x"]}`: "does not satisfy",
		} {
			c.want("POST", one+"/create", body, want)
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second/2)
		defer cancel()
		c.call(ctx, "POST", one+"/create", "{}")
		c.set(func() { c.fixed["node2id"] = floating.Status{InUse: true, Problem: "eth0 has it"} })
		c.want("POST", one+"/create", "{}", "is in use (node2: eth0 has it)")
		c.set(func() { c.fixed["node2id"], c.stuck = floating.Status{Problem: "no hook"}, true })
		c.want("POST", one+"/create", "{}", "in time (node2: no hook)")
		c.set(func() { c.fixed["node1id"] = c.fixed["node2id"] })
		c.want("POST", one+"/create", "{}", "no node can hold 192.0.2.10 (node1, node2: no hook)")
		c.want("GET", "", "", "[]")
	})
}

func TestFaults(t *testing.T) {
	simulateAPI(t, func(c *apiCluster) {
		c.want("POST", one+"/create", "{}", `"Node":"node1"`)
		c.set(func() { c.stuck = true })
		c.want("POST", one+"/move", "{}", "has not moved to node2")
		time.Sleep(time.Second)
		c.want("GET", "", "", `"State":"active"`)

		c.set(func() { c.silent, c.BarrierErr = "node1id", errors.New("no leader") })
		c.want("GET", "", "", `"State":"unknown","Node":""`)
		if f := examine(c.t.Context(), c, nil); len(f) != 1 || f[0].Level != report.Problem {
			c.t.Errorf("findings %v, want a problem", f)
		}
		c.set(func() {
			c.fixed["node2id"] = floating.Status{Holds: true, Claim: floating.Ownership{Node: "node2id", Term: 2}}
		})
		time.Sleep(2 * time.Second)
		c.want("GET", "", "", `"State":"active","Node":"node2"`)
		c.set(func() { c.silent = "" })
		c.want("GET", "", "", "several nodes hold it: node1, node2")

		c.set(func() { c.silent, c.BarrierErr, c.fixed = "node1id", nil, nil })
		c.want("DELETE", one, "", `"Unconfirmed":["node1"]`)
	})
}

// The old holder may report the handover before the new one does.
func TestUpdateWaitsForTheNewHolder(t *testing.T) {
	simulateAPI(t, func(c *apiCluster) {
		c.want("POST", one+"/create", "{}", `"Node":"node1"`)
		c.set(func() { c.stuck, c.fixed["node1id"] = true, floating.Status{} })
		time.AfterFunc(5*time.Second, func() { c.set(func() { c.stuck = false }) })
		c.want("POST", one+"/update", `{"AddConstraints":["node.role==worker"]}`, `"Node":"node2"`)
	})
}

func TestDoctorNamesTheHolder(t *testing.T) {
	simulateAPI(t, func(c *apiCluster) {
		c.want("POST", one+"/create", "{}", `"Node":"node1"`)
		for _, listed := range []bool{false, true} {
			var list report.Problems
			if listed {
				list = report.Problems{{Subject: report.Subject{ID: one[1:]}}}
			}
			if f := examine(c.t.Context(), c, list); strings.Contains(fmt.Sprint(f), "is on node1") == listed {
				c.t.Errorf("listed %v: found %v, want the holder unless the address is listed", listed, f)
			}
		}
	})
}

// Stored constraints are parsed again without a check, and an error there would allow all nodes.
func FuzzConstraints(f *testing.F) {
	f.Add("node.labels.edge == true\nnode.role!=manager")
	f.Fuzz(func(t *testing.T, text string) {
		stored, _ := normalize(strings.Split(text, "\n"))
		if again, err := normalize(stored); err != nil || !slices.Equal(again, stored) {
			t.Errorf("%q becomes %q, %v", stored, again, err)
		}
	})
}
