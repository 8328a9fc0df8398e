package logs

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// history is a node with the same lines for a task and for a search.
type history []Line

func (h history) Logs(_ context.Context, _ string, o Options, line func(Line) error) error {
	for _, l := range h {
		if !l.Time.Before(o.Since) {
			line(l)
		}
	}
	return nil
}

func (h history) serve(t *testing.T) string {
	mux := http.NewServeMux()
	Register(mux, h)
	RegisterSearch(mux, func(ctx context.Context, q Query, found func([]Service) error, emit func(Entry) error) error {
		found(nil)
		return ReadMatches(ctx, h, "", q.Options, func(l Line) error { return emit(Entry{Line: l}) })
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func searchCluster(t *testing.T, addrs map[string]string) *testCluster {
	w := newTestCluster(t)
	w.nodes.addrs = addrs
	err := store.Transact(t.Context(), w.Store, w.proposer, func(tx *store.Tx) error {
		s := &store.Service{}
		s.ID, s.Spec.Name = "web", "web"
		tx.Create(s)
		for id := range addrs {
			n := &store.Node{}
			n.ID = id
			tx.Create(n)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestSearchNamesSilentNodes(t *testing.T) {
	cut := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"Start":{}}`) }))
	defer cut.Close()
	w := searchCluster(t, map[string]string{
		"a": history{line(1), line(4), line(5)}.serve(t), "b": history{line(2), line(6)}.serve(t),
		"silent": "", "cut": cut.Listener.Addr().String(),
	})
	grep, _ := Compile("[^5]")
	var got []string
	err := w.Search(t.Context(), Query{IDs: []string{"web"}, Options: Options{Tail: -1, Grep: grep, Until: time.Unix(6, 0)}},
		func(_ []Service, silent []string) error { got = silent; return nil },
		func(e Entry) error {
			if e.Error != "" {
				e.Data = fmt.Append(nil, " warning=", e.Warning)
			}
			got = append(got, strings.TrimSpace(e.Node+string(e.Data)))
			return nil
		})
	want := []string{"silent", "cut warning=false", "silent warning=false", "a1", "b2", "a4", "b6"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestFollowContinuesAfterSearch(t *testing.T) {
	later := int(time.Now().Add(time.Hour).Unix())
	w := searchCluster(t, map[string]string{"a": history{line(1), line(later)}.serve(t)})
	w.add("t", "a", swarm.TaskStateRunning)
	var got []int
	err := w.Search(t.Context(), Query{IDs: []string{"web"}, Options: Options{Tail: -1, Follow: true}}, func([]Service, []string) error { return nil },
		func(e Entry) error {
			if got = append(got, int(e.Time.Unix())); e.Task == "t" {
				return io.EOF
			}
			return nil
		})
	if err != io.EOF || !slices.Equal(got, []int{1, later}) {
		t.Errorf("got %v, %v; want each line once", got, err)
	}
}
