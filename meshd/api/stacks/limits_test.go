package stacks

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

func acceptAll(http.ResponseWriter, *http.Request) error { return nil }

func TestSessionsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, _ := membertest.New(t)
		h := New(Config{Node: node, Log: slog.New(slog.DiscardHandler), Route: acceptAll})
		list := func(stack string) error {
			r := httptest.NewRequest("GET", `/networks?filters={"label":["`+store.StackLabel+"="+stack+`"]}`, nil)
			return h.Serve(httptest.NewRecorder(), r, new(net.UnixConn))
		}
		all, other := h.sessions.all, sessionKey{client{name: "ci"}, "shop"}
		if list(strings.Repeat("x", maxName+1)); len(all) > 0 {
			t.Error("a session keeps a long name")
		}
		all[other] = &session{sessionKey: other}
		for i := range maxSessions + 10 {
			if err := list(fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		if len(all) != maxSessions || all[other] == nil {
			t.Errorf("got %d sessions, want %d with that of the other client", len(all), maxSessions)
		}
		for _, s := range all {
			defer h.sessions.enter(s, func() {})()
		}
		if list("more") == nil {
			t.Error("a session at work was dropped")
		}
	})
}

func TestDraftsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, c := membertest.New(t)
		h := New(Config{Node: node, Route: acceptAll})
		create := func() string {
			d, _ := h.createDraft(member.Request{Request: httptest.NewRequest("POST", "/", nil), Control: c}, report.DraftRequest{Name: "shop"})
			return d.ID
		}
		send := func(id, path, body, want string) {
			t.Helper()
			err := h.Serve(httptest.NewRecorder(), httptest.NewRequest("POST", report.DraftsPath+id+path, strings.NewReader(body)), nil)
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Fatalf("%s: got %v, want %s", path, err, want)
			}
		}
		long, large, small := create(), create(), create()
		for range maxSteps {
			send(long, "/configs/create", "{}", "<nil>")
		}
		send(long, "/configs/create", "{}", "split the stack")
		send(long, "/commit", "", "no longer has")

		h.drafts.all[large].size = maxDraftBytes - 1000
		send(small, "/configs/create", strings.Repeat(" ", 1000), "MiB")
		send(small, "/commit", "", "no longer has")
		send(large, "/configs/create", "{}", "<nil>")
		send(large, "/commit", "", "<nil>")

		for i := range maxDrafts {
			if id := create(); id == "" {
				t.Fatalf("draft %d was refused", i)
			} else if i > 0 {
				h.drafts.take(id)
			}
		}
		if create() != "" {
			t.Error("drafts with a request in flight do not count")
		}
		if time.Sleep(draftLife + time.Second); create() == "" {
			t.Error("an expired draft still counts")
		}
	})
}
