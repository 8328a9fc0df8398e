package demand

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
)

type answers map[string]string

func (a answers) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(a[r.URL.Host]))}, nil
}

func TestAsk(t *testing.T) {
	via := answers{
		"a": `{"db":{"Idle":5,"CPU":1},"other":{}}`, "b": `{"db":{"Idle":3,"CPU":2}}`, "c": `{}`,
		"cut": `{"db":`, "huge": `{"db":{"Requests":1e300}}`, "negative": `{"db":{"CPU":-1}}`,
	}
	var nodes []*store.Node
	for id := range via {
		n := &store.Node{}
		n.ID, nodes = id, append(nodes, n)
	}
	reports, missing := Ask(t.Context(), via, nodes, Query{Services: []string{"db"}})
	use, known := Total(reports, "db")
	_, other := Total(reports, "other")
	if got, want := fmt.Sprint(use.Idle, use.CPU, use.Partial, known, other, missing), "3ns 3 false true false [cut huge negative]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
