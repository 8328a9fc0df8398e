package api_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/check"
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
	service := func(own, ofContainer, ofVolume string) string {
		return `{"Name":"db","Labels":{` + own + `},"TaskTemplate":{"ContainerSpec":{"Image":"postgres","Labels":{` + ofContainer + `},
		"Mounts":[{"Type":"volume","Source":"data","Target":"/data","VolumeOptions":{"Labels":{` + ofVolume + `}}}]}}}`
	}
	for _, c := range [][3]string{
		{"/services/create", service(`"mesh.publsh":"lo"`, "", ""), "you probably mean mesh.publish"},
		{"/services/create", service(`"mesh.allow.incoming":"none"`, "", ""), "unknown label"},
		{"/services/create", service("", `"mesh.ingress":"local"`, ""), "no effect on a container"},
		{"/services/create", service("", "", `"mesh.volume":"pinned"`), "no effect on a volume"},
		{"/networks/create", `{"Name":"back","Driver":"overlay","Labels":{"mesh.encrypt":"all"}}`, "--opt encrypted"},
		{"/networks/create", `{"Name":"back","Driver":"overlay","Options":{"encrypt":""}}`, "is encrypted"},
		{"/containers/create", `{"Image":"postgres","Labels":{"mesh.publish":"lo"}}`, "outside of a service"},
	} {
		r.Do("POST", c[0], c[1]).Want(400, c[2])
	}
	created("/services/create", service(`"mesh.lb":"rr","mesh.zzzzzzzz":"1"`, `"mesh.lb":"rr"`, ""), "mesh.zzzzzzzz")
	created("/networks/create", `{"Name":"lan","Driver":"bridge","Scope":"swarm","Labels":{"mesh.lb":"rr"}}`, "no effect on a network")
	created("/containers/create", `{"Image":"postgres","Labels":{"mesh.lb":"rr"}}`, "outside of a service")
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

	var got []string
	r.Control.Store().View(func(v *store.View) {
		c := check.Case{View: v, Now: time.Now()}
		for _, j := range apitest.Checks() {
			keys := []string{""}
			if j.Keys != nil {
				keys = j.Keys(v)
			}
			for _, key := range keys {
				j.Find(&c, key)
			}
		}
		for _, f := range c.Findings {
			if f.Check == "labels" {
				got = append(got, string(f.Severity)+" "+f.Cause)
			}
		}
	})
	want := []string{
		`warning cluster: unknown label "mesh.max-task" on the cluster has no effect`,
		`warning config ini: label "mesh.lb" has no effect on a config`,
		`warning network lan: label "mesh.lb" has no effect on a network`,
		`warning node node1: label "mesh.weight" has no effect on a Docker Engine`,
		`warning node node1: unknown label "mesh.wieght" on a node has no effect`,
		`note secret key: unknown label "mesh.zone" on a secret has no effect`,
		`note service db: unknown label "mesh.zzzzzzzz" on a service has no effect`,
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("found\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
