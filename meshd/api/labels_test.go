package api_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestLabelsWithoutEffect(t *testing.T) {
	r := apitest.New(t)
	created := func(path, body string, warnings ...string) {
		t.Helper()
		got := string(r.Do("POST", path, body).Want(201, "").Body)
		for _, w := range warnings {
			if !strings.Contains(got, w) {
				t.Errorf("%s: %s, want a warning with %q", path, got, w)
			}
		}
	}
	created("/services/create", `{"Name":"db","Labels":{"mesh.publsh":"lo","mesh.lb":"rr"},"TaskTemplate":{"ContainerSpec":{"Image":"postgres",
		"Labels":{"mesh.lb":"rr","mesh.ingress":"local"},
		"Mounts":[{"Type":"volume","Source":"data","Target":"/data","VolumeOptions":{"Labels":{"mesh.volume":"pinned"}}}]}}}`,
		"you probably mean mesh.publish", "no effect on a container", "no effect on a volume")
	created("/networks/create", `{"Name":"back","Driver":"overlay","Options":{"x":"y"},"Labels":{"mesh.encrypt":"all"}}`, "--opt encrypted")
	created("/networks/create", `{"Name":"lan","Driver":"bridge","Scope":"swarm","Labels":{"mesh.lb":"rr"}}`, "no effect on a network")
	created("/containers/create", `{"Image":"postgres","Labels":{"mesh.publish":"lo"}}`, "outside of a service")
	created("/secrets/create", `{"Name":"key","Data":"eA==","Labels":{"mesh.zone":"a"}}`)
	created("/configs/create", `{"Name":"ini","Data":"eA==","Labels":{"mesh.lb":"rr"}}`)
	r.Change(func(tx *store.Tx) error {
		n, c := *tx.Node("node1id"), *tx.Cluster()
		n.Spec.Labels = map[string]string{"mesh.wieght": "2"}
		n.Description.Engine.Labels = map[string]string{"mesh.weight": "2", "mesh.version": "9", "mesh.of-a-later-version": ""}
		c.Spec.Labels = map[string]string{"mesh.max-task": "9"}
		tx.Update(&n)
		tx.Update(&c)
		return nil
	})
	r.Do("GET", "/info", nil).Want(200, "you probably mean mesh.max-tasks")

	var reports doctor.Reports
	if err := json.Unmarshal(r.Do("GET", "/mesh/doctor", nil).Want(200, "").Body, &reports); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range reports.Cluster {
		if f.Check == "labels" {
			got = append(got, string(f.Level)+" "+f.Says)
		}
	}
	want := []string{
		`problem cluster: unknown label "mesh.max-task" on the cluster has no effect`,
		`problem config ini: label "mesh.lb" has no effect on a config`,
		`problem network back: label "mesh.encrypt" has no effect on a network`,
		`problem network lan: label "mesh.lb" has no effect on a network`,
		`problem node node1: label "mesh.weight" has no effect on a Docker Engine`,
		`problem node node1: unknown label "mesh.wieght" on a node has no effect`,
		`ok secret key: unknown label "mesh.zone" on a secret has no effect`,
		`problem service db: label "mesh.ingress" has no effect on a container`,
		`problem service db: label "mesh.volume" has no effect on a volume`,
		`problem service db: unknown label "mesh.publsh" on a service has no effect`,
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("doctor found\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
