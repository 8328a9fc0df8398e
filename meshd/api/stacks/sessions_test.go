package stacks

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestRequestsAreGroupedIntoDeploys(t *testing.T) {
	requests := map[string]string{
		"list":    `GET /networks?filters={"label":["` + store.StackLabel + `=shop"]}`,
		"lookup":  "GET /distribution/app/json", // takes a minute
		"config":  "POST /configs/c/update",
		"service": "POST /services/create",
		"refused": "POST /services/s/update",
		"poll":    "GET /tasks",
		"inspect": "GET /services/s",
		"remove":  "DELETE /networks/n",
	}
	for steps, want := range map[string]string{
		"service close":                          "",
		"list close":                             "",
		"list close inspect service close":       "",
		"list remove close service close":        "",
		"list service inspect service":           "open",
		"list neighbour service close":           "complete",
		"list config":                            "open",
		"list config lookup service":             "open",
		"list service lookup service close":      "complete",
		"list service poll service":              "complete",
		"list service idle":                      "complete",
		"list service idle service close":        "complete complete",
		"list service list service close":        "complete complete",
		"list service lookup close":              "incomplete",
		"list service refused close":             "incomplete",
		"list service stop":                      "incomplete",
		"list close service close service close": "open", // a proxy without keep-alive
		"list close service lookup service idle": "complete",
	} {
		synctest.Test(t, func(t *testing.T) {
			node, c := membertest.New(t)
			log := slog.New(slog.DiscardHandler)
			go history.NewLoop(c.Store(), c, log).Run(t.Context())
			h := New(Config{Node: node, Log: log, Route: func(_ http.ResponseWriter, r *http.Request) error {
				switch r.Method + " " + r.URL.Path {
				case requests["lookup"]:
					time.Sleep(time.Minute)
				case requests["refused"]:
					return errors.New("refused")
				case requests["service"]:
					s := &store.Service{}
					s.ID, s.Spec.Name, s.Spec.Labels = store.NewID(), store.NewID(), map[string]string{store.StackLabel: "shop"}
					c.Create(t, s)
				}
				return nil
			}})
			conn := new(net.UnixConn)
			for step := range strings.FieldsSeq(steps) {
				switch method, path, _ := strings.Cut(requests[step], " "); step {
				case "neighbour": // another process on the same machine
					h.Serve(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/services/s", nil), new(net.UnixConn))
				case "idle":
					time.Sleep(idleTime + checkEvery)
				case "close", "stop":
					h.Closed(conn, step == "close")
					conn = new(net.UnixConn)
				default:
					h.Serve(httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(`{"Labels":{"`+store.StackLabel+`":"shop"}}`)), conn)
				}
				synctest.Wait()
			}
			if got := states(c.Store()); got != want {
				t.Errorf("%s: deploys are %q, want %q", steps, got, want)
			}
			time.Sleep(2 * sessionLife)
			if left := h.sessions.find(func(*session) bool { return true }); len(left) > 0 {
				t.Errorf("%s: a session remains", steps)
			}
		})
	}
}

func TestDeployWithoutItsMigration(t *testing.T) {
	for steps, want := range map[string]string{
		"web migrate close":                "complete",
		"web close":                        "incomplete",
		"web poll":                         "complete", // the file has no other services
		"web close list web close":         "incomplete",
		"web close list web migrate close": "incomplete complete",
		"web migrate close list web close": "complete incomplete",
	} {
		synctest.Test(t, func(t *testing.T) {
			node, c := membertest.New(t)
			h := New(Config{Node: node, Log: slog.New(slog.DiscardHandler), Route: func(http.ResponseWriter, *http.Request) error { return nil }})
			conn := new(net.UnixConn)
			send := func(method, path, name string) {
				body := strings.NewReader(`{"Name":"` + name + `","Labels":{"` + store.StackLabel + `":"shop"}}`)
				h.Serve(httptest.NewRecorder(), httptest.NewRequest(method, path, body), conn)
			}
			for name, after := range map[string]string{"db": "", "migrate": "", "web": "db,migrate:completed"} {
				s := &store.Service{}
				s.ID, s.Spec.Name, s.Spec.Labels = name, name, map[string]string{store.StackLabel: "shop", label.After: after}
				c.Create(t, s)
			}
			for step := range strings.FieldsSeq("list " + steps) {
				switch time.Sleep(time.Second); step {
				case "list":
					send(http.MethodGet, `/networks?filters={"label":["`+store.StackLabel+`=shop"]}`, "")
				case "poll":
					send(http.MethodGet, "/tasks", "")
				case "close":
					h.Closed(conn, true)
				default:
					send(http.MethodPost, "/services/"+step+"/update", step)
					c.Change(t, func(tx *store.Tx) error {
						next := *tx.Service(step)
						next.SpecVersion, next.Spec.TaskTemplate.Runtime = 2, "new"
						tx.Update(&next)
						return order.Hold(tx.View, tx.Service(step), &next, false, time.Now())
					})
				}
			}
			if got := strings.TrimPrefix(states(c.Store()), "complete "); got != want { // the first was found running
				t.Errorf("%s: deploys are %q, want %q", steps, got, want)
			}
			c.Store().View(func(v *store.View) {
				all := v.DeploysOf("shop")
				if d := all[len(all)-1]; !d.CreatedAt.Equal(v.Service("web").Hold.Since) || !d.Incomplete && !slices.Contains(d.Changed, "web") {
					t.Errorf("%s: the last deploy is %+v, want the one that rolls out web", steps, d)
				}
			})
		})
	}
}

func states(s *store.Store) string {
	var out []string
	s.View(func(v *store.View) {
		for _, d := range v.DeploysOf("shop") {
			switch {
			case d.Open:
				out = append(out, "open")
			case d.Incomplete:
				out = append(out, "incomplete")
			default:
				out = append(out, "complete")
			}
		}
	})
	return strings.Join(out, " ")
}
