package compose

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
)

// createdObjects contains the objects that a stack command has created, by kind and name.
type createdObjects map[string]map[string]json.RawMessage

// emptySwarm is the API of a manager in an empty swarm. It stores the created objects.
func emptySwarm(t *testing.T) (string, createdObjects) {
	have := createdObjects{"networks": {}, "secrets": {}, "configs": {}, "services": {}}
	here := clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.51")
		parts := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
		if strings.HasPrefix(parts[0], "v1.") {
			parts = parts[1:]
		}
		kind, last := parts[0], path.Base(r.URL.Path)
		switch {
		case kind == "_ping":
		case kind == "info":
			clitest.Answer(system.Info{Swarm: swarm.Info{NodeID: "n", LocalNodeState: swarm.LocalNodeStateActive, ControlAvailable: true}})(w, r)
		case last == "create" && have[kind] != nil:
			var text json.RawMessage
			var named struct{ Name string }
			if err := json.NewDecoder(r.Body).Decode(&text); err != nil {
				t.Error(err)
			}
			_ = json.Unmarshal(text, &named) // the request comes from the test itself
			have[kind][named.Name] = text
			w.WriteHeader(http.StatusCreated)
			fmt.Fprintf(w, `{"ID":%q}`, "id-"+named.Name)
		case len(parts) == 1 && (kind == "secrets" || kind == "configs"):
			all := []string{}
			for name, spec := range have[kind] {
				all = append(all, fmt.Sprintf(`{"ID":%q,"Spec":%s}`, "id-"+name, spec))
			}
			fmt.Fprintf(w, "[%s]", strings.Join(all, ","))
		case len(parts) == 1:
			fmt.Fprint(w, "[]")
		case kind == "networks" && !strings.HasPrefix(last, "shop_"): // external ones exist
			fmt.Fprintf(w, `{"Name":%q,"Scope":"swarm"}`, last)
		case strings.Contains(r.URL.Path, "/mesh/"):
			http.NotFound(w, r)
		default:
			http.Error(w, `{"message":"none"}`, http.StatusNotFound)
		}
	})
	return string(here), have
}
