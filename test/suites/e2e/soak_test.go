package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labname"
)

var (
	soak      = flag.Bool("e2e.soak", false, "run TestSoak")
	soakTime  = flag.Duration("e2e.soak-time", 2*time.Hour, "duration of TestSoak; some histories fill for an hour")
	soakRound = flag.Duration("e2e.soak-round", 45*time.Second, "least duration of a round of TestSoak")
)

// soakStack stays, and gets a new version of web in each round.
const soakStack = `
services:
  web:
    image: %[1]s
    environment: {ROUND: "%[2]d"}
    ports: ["8000:8080"]
    deploy:
      update_config: {order: start-first, monitor: 1s}
      labels: {mesh.history: 1m, mesh.http.host: web.test, mesh.http.tls: "off"}
  sleeper:
    image: %[1]s
    ports: ["8001:8080"]
    deploy:
      labels: {mesh.history: 1m, mesh.idle: 5s, mesh.http.host: sleeper.test, mesh.http.tls: "off"}
`

// soakPreview is deployed under a new name each time, and removed.
const soakPreview = `
services:
  app:
    image: %s
    ports: ["8002:8080"]
    secrets: [key]
    deploy:
      update_config: {monitor: 1s}
      labels: {mesh.history: 1m}
secrets:
  key: {file: %s}
`

// TestSoak repeats the routine work of a cluster with short retention, and fails if anything that it measures keeps growing.
func TestSoak(t *testing.T) {
	if !*soak {
		t.Skip("make test-long STEP=soak runs this test, and so does -e2e.soak")
	}
	requireMachine(t)
	c, target := prepare(t, labname.Of("e2esoak")), t.TempDir()
	c.env = []string{"GOGC=100"}
	c.up("--nodes", "2", "--managers", "1")
	c.loadSample()
	c.insist("swarm update --task-history-limit 2")
	c.insist("volume target set --password-file", temporary(t, "the password of the soak"), target)
	c.insist("config create counter", temporary(t, "text"))
	c.createWriter("db", "source=data", "--constraint", "node.hostname==node2", "-l", "mesh.backup=@daily", "-l", "mesh.backup.keep=3")
	c.create("job", "--mode", "replicated-job", "-l", "mesh.schedule=@every 1m", "-l", "mesh.history=1m",
		image, "sample", "show", "/etc/hosts")

	var samples []figures
	for end := time.Now().Add(*soakTime); time.Now().Before(end); {
		next := time.Now().Add(*soakRound)
		c.routineRound(len(samples))
		time.Sleep(time.Until(next))
		c.persist("measure", func() error {
			f, err := c.measureAll(target)
			if err == nil {
				samples = append(samples, f)
				t.Logf("%s round %d: %v", time.Now().Format(time.TimeOnly), len(samples), f)
			}
			return err
		})
	}
	if len(samples) < leastSamples {
		t.Fatalf("%d rounds are too few to judge, want %d", len(samples), leastSamples)
	}
	for _, k := range slices.SortedFunc(maps.Keys(samples[len(samples)-1]), compareFigures) {
		var values []int64
		for _, s := range samples {
			values = append(values, s[k])
		}
		if lows, grows := keepsGrowing(values, k.slack); grows {
			t.Errorf("%s keeps growing: %v", k.name, lows)
		} else {
			t.Logf("%s is steady: %v", k.name, lows)
		}
	}
}

func (c *cluster) routineRound(round int) {
	const deploy = "stack deploy --detach=false --resolve-image never -c"
	entry := c.nodes()[round%2].Address
	visit := func(port, host string) {
		c.persist("visit "+host, func() error {
			if got := c.browse(c.t.Context(), entry+port, "http://"+host, ""); !strings.HasPrefix(got, "200 ") {
				return errors.New(got)
			}
			return nil
		})
	}
	c.insist(deploy, temporary(c.t, fmt.Sprintf(soakStack, image, round)), "shop")
	visit(":80", "web.test")
	visit(":8000", "web.test")
	c.awaitOutput("sleeping", "service ls --filter name=shop_sleeper")
	visit([]string{":80", ":8001", ":8001"}[round%3], "sleeper.test")
	c.insist("service exec shop_web sample get http://sleeper:8080")
	c.insist("service logs shop_web")
	c.awaitOutput("Complete", "service ps job")
	if round%2 == 0 {
		name := fmt.Sprint("preview", round)
		c.insist(deploy, temporary(c.t, fmt.Sprintf(soakPreview, image, temporary(c.t, name))), name)
		visit(":8002", "preview.test")
		c.insist("stack rm", name)
	} else {
		c.insist("volume backup data")
	}
	if round%8 == 7 { // the leader prunes by itself only once a day
		c.insist("volume forget --yes data", strings.Fields(c.insist("volume backups --format {{.ID}} data"))[1])
	}
	c.persist("change a config", c.fillRaftLog)
}

// fillRaftLog makes so many changes that the log and the events reach their limits during the warm-up.
func (c *cluster) fillRaftLog() error {
	api, err := c.lab().MeshdClient("node1")
	if err != nil {
		return err
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	for i := range 300 {
		got, err := api.ConfigInspect(ctx, "counter", client.ConfigInspectOptions{})
		if err != nil {
			return err
		}
		next := client.ConfigUpdateOptions{Version: got.Config.Version, Spec: got.Config.Spec}
		next.Spec.Labels = map[string]string{"count": strconv.Itoa(i)}
		if _, err := api.ConfigUpdate(ctx, got.Config.ID, next); err != nil {
			return err
		}
	}
	return nil
}

// persist retries a step for a long time, since the soak judges growth and shares its machine.
func (c *cluster) persist(what string, step func() error) {
	c.t.Helper()
	eventually.Within(15*time.Minute).Every(5*time.Second).NoError(c.t, what, func() error {
		err := step()
		if err != nil {
			c.t.Logf("retrying %s: %v", what, err)
		}
		return err
	})
}

// insist runs meshctl until it succeeds, and returns its output.
func (c *cluster) insist(words string, more ...string) string {
	c.t.Helper()
	return c.awaitOutput("", words, more...)
}

func (c *cluster) awaitOutput(want, words string, more ...string) string {
	c.t.Helper()
	var r result
	c.persist(words, func() error {
		if r = c.meshctl("node1", append(strings.Fields(words), more...)...); r.code != 0 || !strings.Contains(r.out, want) {
			return fmt.Errorf("want success and %q, got %v", want, r)
		}
		return nil
	})
	return r.out
}
