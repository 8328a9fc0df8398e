package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
)

// The table must be Docker's with one more column.
func TestNodeListShowsVersions(t *testing.T) {
	nodes := []swarm.Node{clitest.NodeWithVersion("node10", ""), clitest.NodeWithVersion("node2", "1.2.3")}
	nodes[1].ManagerStatus = &swarm.ManagerStatus{Leader: true}
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.52")
		switch {
		case !strings.HasSuffix(r.URL.Path, "/nodes"):
			clitest.Answer(map[string]any{"Swarm": map[string]any{"NodeID": "node2id"}})(w, r)
		case strings.Contains(r.URL.Query().Get("filters"), "manager"):
			clitest.Answer(nodes[1:])(w, r)
		default:
			clitest.Answer(nodes)(w, r)
		}
	})))
	const head = "ID           HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION   MESHD VERSION\n"
	const leader = "node2id *    node2      Ready     Active         Leader           28.5.2           1.2.3\n"
	for command, want := range map[string]string{
		"node ls":                        head + leader + "node10id     node10     Ready     Active                          28.5.2           unknown\n",
		"node ls --filter role=manager":  strings.Replace(head, "ID ", "ID", 1) + strings.Replace(leader, "* ", "*", 1),
		"node ls --quiet":                "node2id\nnode10id\n",
		"node ls --format {{.Hostname}}": "node2\nnode10\n",
	} {
		if out, errs, err := meshctlHere(t, "", strings.Fields(command)...); out != want {
			t.Errorf("%s prints\n%s%s%v\nwant\n%s", command, out, errs, err, want)
		}
	}
}
