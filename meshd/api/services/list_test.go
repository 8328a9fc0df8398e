package services_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// writeRecorder records the size of the largest write.
type writeRecorder struct {
	*httptest.ResponseRecorder
	largest int
}

func (w *writeRecorder) Write(b []byte) (int, error) {
	w.largest = max(w.largest, len(b))
	return w.ResponseRecorder.Write(b)
}

// TestListsAreEncodedInParts checks that a list is never completely in memory as JSON.
func TestListsAreEncodedInParts(t *testing.T) {
	r := apitest.New(t)
	count := 20
	if testing.Short() {
		count = 3
	}
	data := make([]byte, limits.Config)
	for i := range count {
		c := &store.Config{}
		c.ID = fmt.Sprintf("c%02d", i)
		c.Spec.Name, c.Spec.Data, c.Spec.Labels = c.ID, data, map[string]string{"a": "<&>"}
		r.Create(c)
	}
	w := &writeRecorder{ResponseRecorder: httptest.NewRecorder()}
	r.Server.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/configs", nil))
	var got []swarm.Config
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || len(got) != count || got[count-1].ID != fmt.Sprintf("c%02d", count-1) || len(got[0].Spec.Data) != len(data) {
		t.Errorf("%d configs, %v", len(got), err)
	}
	if w.largest > 2*len(data) {
		t.Errorf("%d bytes were written at once; a config has %d", w.largest, len(data))
	}
	if !strings.Contains(w.Body.String(), "<&>") || !strings.HasSuffix(w.Body.String(), "}]\n") {
		t.Error("the format of the list differs from that of single objects")
	}
	r.Do("GET", "/secrets", nil).Want(http.StatusOK, "[]\n")
}

// TestSearchesInFiltersAreLimited checks that a request with many short IDs does not lock the store of a large swarm for a minute.
func TestSearchesInFiltersAreLimited(t *testing.T) {
	r := apitest.New(t)
	all := make([]string, 1001)
	for i := range all {
		all[i] = fmt.Sprint(i)
	}
	for _, key := range []string{"service", "node"} {
		filters, err := json.Marshal(map[string][]string{key: all})
		if err != nil {
			t.Fatal(err)
		}
		r.Do("GET", "/tasks?filters="+url.QueryEscape(string(filters)), nil).Want(http.StatusBadRequest, "at most 1000")
	}
}
