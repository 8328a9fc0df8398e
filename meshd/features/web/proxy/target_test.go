package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"sync/atomic"
	"testing"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestStickySessions(t *testing.T) {
	n := newNode(t)
	var tasks []routing.Task
	for i := range 5 {
		id := fmt.Sprint("task.", i)
		tasks = append(tasks, task(t, id, says(id)))
	}
	n.serve(service("shop", "host=shop.example tls=off sticky=on", tasks...))
	c := n.client()
	c.Jar, _ = cookiejar.New(nil)
	ask := func() string {
		res, err := c.Get("http://shop.example/")
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		return string(body)
	}
	first := ask()
	for range 20 {
		if got := ask(); got != first {
			t.Fatalf("%s after %s", got, first)
		}
	}
	for i := range tasks {
		tasks[i].Draining = tasks[i].ID == first
	}
	n.serve(service("shop", "host=shop.example tls=off sticky=on", tasks...))
	second := ask()
	if second == first || ask() != second {
		t.Error("the session does not move to another task when its own drains:", first, second)
	}
}

// Requests for a host are split by weight among its services, and among the tasks of each service.
func TestWeights(t *testing.T) {
	n := newNode(t)
	light, heavy, off := task(t, "light", says("light")), task(t, "heavy", says("heavy")), task(t, "off", says("off"))
	heavy.Weight, off.Weight = 3, 0
	n.serve(
		service("new", "host=shop.example tls=off weight=10", task(t, "new", says("new"))),
		service("old", "host=shop.example tls=off weight=90", light, heavy, off),
		service("gone", "host=shop.example tls=off weight=200"),
	)
	const requests = 1000
	got := map[string]int{}
	c := n.client()
	for range requests {
		res, err := c.Get("http://shop.example/")
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		got[string(body)]++
	}
	// 100, 225 and 675 on average; the bounds are more than five standard deviations away.
	if got["new"] < 50 || got["new"] > 150 || got["light"] < 150 || got["light"] > 300 || got["new"]+got["light"]+got["heavy"] != requests {
		t.Error(got)
	}
}

// Tasks that fail their health check get requests only if there is no other.
func TestHealth(t *testing.T) {
	n := newNode(t)
	var ill atomic.Bool
	handler := func(id string, sick func() bool) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/healthz" && sick() {
				w.WriteHeader(http.StatusInternalServerError)
			}
			_, _ = io.WriteString(w, id)
		}
	}
	one, two := task(t, "one", handler("one", ill.Load)), task(t, "two", handler("two", func() bool { return false }))
	n.serve(service("shop", "host=shop.example tls=off health=/healthz", one, two))
	healthy := func(want int) func() bool {
		return func() bool {
			count := 0
			for _, t := range n.status().Routes[0].Tasks {
				if t.Healthy {
					count++
				}
			}
			return count == want
		}
	}
	eventually.True(t, "both tasks are healthy", healthy(2))
	ill.Store(true)
	eventually.True(t, "one task fails", healthy(1))
	for range 20 {
		if _, body, _ := n.get("http://shop.example/"); body != "two" {
			t.Fatal(body)
		}
	}
	n.serve(service("shop", "host=shop.example tls=off health=/healthz", one))
	if _, body, _ := n.get("http://shop.example/"); body != "one" {
		t.Error("a sick task is better than none:", body)
	}
}

func TestRoutesPreferNearTasks(t *testing.T) {
	n := newNode(t)
	near, far := task(t, "near", says("near")), task(t, "far", says("far"))
	far.Distant = true
	for _, want := range []string{"near", "far"} {
		n.serve(service("shop", "host=shop.example tls=off", near, far))
		for range 20 {
			if _, got, _ := n.get("http://shop.example/"); got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
		near = task(t, "broken", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	}
}
