package stacks_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestDeploysKeepScaledReplicas(t *testing.T) {
	c := apitest.NewCLI(t, apitest.Clients(t)["engine"])
	web := func() *store.Service { return c.Control.Service("shop_web") }
	grow := func(n int) {
		s := *web()
		s.Spec, s.Scaling = elastic.Resized(s.Spec, n), &store.Scaling{Decisions: uint64(n)}
		c.Change(func(tx *store.Tx) error { tx.Update(&s); return nil })
	}
	want := func(replicas int, image string) {
		t.Helper()
		if s := web().Spec; elastic.Replicas(&s) != replicas || s.TaskTemplate.ContainerSpec.Image != image {
			t.Fatalf("got %d of %s, want %d of %s", elastic.Replicas(&s), s.TaskTemplate.ContainerSpec.Image, replicas, image)
		}
	}
	deploy := func(image string, entries int) {
		file := filepath.Join(t.TempDir(), "stack.yml")
		if err := os.WriteFile(file, []byte(`services: {web: {image: "`+image+`", deploy: {labels: [mesh.scale=2..9]}}}`), 0o600); err != nil {
			t.Fatal(err)
		}
		c.Run(0, "stack", "deploy", "-d", "--resolve-image=never", "-c", file, "shop")
		storetest.Until(t, c.Control.Store(), fmt.Sprint(entries, " deploys"), func(v *store.View) bool {
			return !v.Deploying("shop") && len(v.DeploysOf("shop")) == entries
		})
	}
	deploy("web:1", 1)
	want(2, "web:1")
	grow(3)
	deploy("web:1", 1)
	deploy("web:2", 2)
	want(3, "web:2")
	grow(4)
	c.Do("POST", report.RollBackStack.For("shop").Path, "{}").Want(200, "")
	want(4, "web:1")
	grow(5)
	c.Run(0, "service", "rollback", "-d", "shop_web")
	want(5, "web:2")

	read := *web()
	update := fmt.Sprint("/services/shop_web/update?version=", read.Version.Index)
	grow(6)
	draft := report.DraftsPath + apitest.Decode[report.Draft](c.Do("POST", report.DraftsPath+"create", `{"Name":"shop"}`)).ID
	c.Do("POST", draft+update, read.Spec).Want(200, "")
	if plan := apitest.Decode[report.Plan](c.Do("POST", draft+"/plan", nil).Want(200, "")); plan.Changes() {
		t.Errorf("the preview shows changes: %+v", plan)
	}
	read.Spec.TaskTemplate.ForceUpdate++
	c.Do("POST", update, read.Spec).Want(200, "is 6 instead of 5")

	c.Want(1, "mesh.scale=2..9|10 is outside", "service", "scale", "-d", "shop_web=10")
	want(6, "web:2")
	c.Want(0, "scaled to 8|will change again", "service", "scale", "-d", "shop_web=8")
	want(8, "web:2")
	c.Run(0, "service", "update", "-d", "--label-add", "mesh.scale=1..4", "shop_web")
	want(4, "web:2")
	c.Want(0, "stays stopped", "service", "scale", "-d", "shop_web=0")
	want(0, "web:2")
	deploy("web:3", 4)
	want(2, "web:3")
}

func TestScaleIsRefused(t *testing.T) {
	c := apitest.NewCLI(t, apitest.Clients(t)["engine"])
	count := 0
	create := func(flags, refusal string) {
		count++
		c.Want(min(len(refusal), 1), refusal, strings.Fields(fmt.Sprintf("service create -d --no-resolve-image --name s%d -l mesh.scale=%s web", count, flags))...)
	}
	const target, volume, shared = "1..3 -l mesh.scale.target=", " --mount dst=/data,src=data", " -l mesh.volume=shared"
	for _, row := range [][2]string{
		{"1-3", "such as 1..10"}, {"3..2", "at least 3"}, {"0..3", "add mesh.idle"},
		{target + "memory:1", "such as requests:20"}, {target + "cpu:70", "not percent"}, {target + "cpu:0.7 --limit-cpu 0.5", "cpu:0.35"},
		{target + "requests:5", "only the HTTP proxy"}, {target + "requests:5 -l mesh.protocol=80/http", ""},
		{target + "connections:5", "has neither"}, {target + "connections:5 -p 8080:80", "without eBPF"},
		{"1..3 --mode global", "replicated services"}, {"1..3 --mode replicated-job", "replicated services"},
		{"1..3" + volume + shared, "single replica"}, {"2..3" + volume, "single replica"}, {"1..3 --mount type=bind,src=/srv,dst=/srv", "would write"},
		{"1..1" + volume, ""}, {"2..3" + volume + shared, ""}, {"1..3" + volume + ",ro", ""}, {"1..3" + volume + "{{.Task.Slot}}", ""},
	} {
		create(row[0], row[1])
	}
}
