package release

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/store"
)

type keys = map[string]any

// manager records the objects of dry runs. A real one would refuse most generated projects, and fill in defaults that hide differences.
type manager struct {
	mu sync.Mutex
	// objects has the last request for each KIND/NAME.
	objects map[string]keys
}

var prefixes = regexp.MustCompile(`^(/v[\d.]+)?(/mesh/drafts/draft)?/`)

func (m *manager) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var body keys
	text, _ := io.ReadAll(r.Body)
	json.Unmarshal(text, &body)
	w.Header().Set("Api-Version", "1.52")
	w.Header().Set("Content-Type", "application/json")
	response := m.respond(prefixes.ReplaceAllString(r.URL.Path, ""), body)
	if response == nil {
		w.WriteHeader(http.StatusNotFound)
		response = keys{"message": "not found"}
	}
	json.NewEncoder(w).Encode(response)
}

func (m *manager) respond(path string, body keys) any {
	kind, name, _ := strings.Cut(path, "/")
	switch {
	case path == "_ping", path == "plan", path == "mesh/drafts/create":
		return keys{"ID": "draft"}
	case path == "info":
		return keys{"Swarm": keys{"ControlAvailable": true, "LocalNodeState": "active"}}
	case path == "nodes":
		description := keys{"Engine": keys{"Labels": keys{"mesh.capability": fmt.Sprint(store.Floor)}}}
		return []keys{{"ID": "here", "Description": description}, {"ID": "there", "Description": description}}
	case path == "mesh/volumes":
		return []keys{}
	case path == "mesh/projects/check":
		return keys{}
	case path == "mesh/projects/image":
		return keys{"Ref": body["Ref"], "Volumes": map[bool][]string{true: {"/var/db"}}[strings.HasPrefix(body["Ref"].(string), "db")]}
	case path == "mesh/projects/survey":
		here := composeapi.Inventory{NodeID: "here", Machine: composeapi.ThisMachine(), Inodes: map[string]uint64{}}
		paths, _ := body["Paths"].([]any)
		for _, path := range paths {
			here.Inodes[path.(string)] = translate.Inode(path.(string))
		}
		return []composeapi.Inventory{here, {NodeID: "there"}}
	case kind == "distribution":
		return keys{"Descriptor": keys{"digest": fmt.Sprintf("sha256:%064d", len(name))}, "Platforms": []keys{{"os": "linux"}}}
	case name == "create", strings.HasSuffix(name, "/update"):
		m.objects[fmt.Sprint(kind, "/", body["Name"])] = body
		return keys{"ID": body["Name"]}
	case name == "":
		list := []any{}
		for _, path := range slices.Sorted(maps.Keys(m.objects)) {
			if strings.HasPrefix(path, kind+"/") {
				list = append(list, m.respond(path, nil))
			}
		}
		return list
	case m.objects[path] != nil, kind == "networks" && !strings.HasPrefix(name, "shop_"): // external networks exist
		o := m.objects[path]
		return keys{
			"ID": name, "Name": name, "Scope": "swarm", "Spec": o, "Labels": o["Labels"], "Options": o["Options"], "Internal": o["Internal"],
		}
	}
	return nil
}
