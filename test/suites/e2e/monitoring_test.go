package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// monitoringFiles are the files that users deploy.
const monitoringFiles = "../../../deploy/monitoring"

// debianPrometheus replaces the image of Prometheus by Debian's package, and publishes its port. Grafana is replaced by our sample.
const debianPrometheus = `version: "3.8"
services:
  prometheus:
    image: meshd/sample:latest
    entrypoint: [/usr/bin/prometheus]
    ports: ["9090:9090"]
    volumes: [%[1]s/usr:/usr:ro, %[1]s/usr/lib:/lib:ro, %[1]s/usr/lib64:/lib64:ro]
  grafana:
    image: meshd/sample:latest
`

// everything discovers all services and tasks, and reads no metrics from them.
const everything = `
  - job_name: all-services
    dockerswarm_sd_configs: [{host: unix:///var/run/docker.sock, role: services}]
    relabel_configs: [{action: drop}]
  - job_name: all-tasks
    dockerswarm_sd_configs: [{host: unix:///var/run/docker.sock, role: tasks}]
    relabel_configs: [{action: drop}]
`

// testMonitoring deploys deploy/monitoring with a real Prometheus, and checks what it finds and whether the board's queries have results.
func testMonitoring(t *testing.T, c *cluster) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(monitoringFiles)); err != nil {
		t.Fatal(err)
	}
	root, err := filepath.Abs("../../../build/prometheus")
	if err != nil {
		t.Fatal(err)
	}
	config := filepath.Join(dir, "prometheus.yml")
	text, err := os.ReadFile(config)
	if err != nil {
		t.Fatal(err)
	}
	for path, text := range map[string]string{
		config:                             strings.ReplaceAll(string(text), "interval: 15s", "interval: 1s") + everything,
		filepath.Join(dir, "debian.yml"):   fmt.Sprintf(debianPrometheus, root),
		filepath.Join(dir, "the-password"): "secret",
	} {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	c.mustDocker("node1", "secret", "create", "grafana-password", filepath.Join(dir, "the-password"))
	c.mustDocker("node1", "stack", "deploy", "--resolve-image", "never", "-c", filepath.Join(dir, "stack.yml"), "-c", filepath.Join(dir, "debian.yml"), "monitoring")
	p := prometheus{c, "http://" + c.address("node2") + ":9090/api/v1/"}
	p.testTargets()
	p.testRules()
	p.testBoard()
	if r := c.outside("curl", "-s", "-m", "5", "http://"+c.address("node2")+":9323/metrics"); r.code == 0 {
		t.Errorf("a machine outside of the cluster gets metrics: %.200s", r.out)
	}
	c.mustDocker("node1", "stack", "rm", "monitoring")
	c.mustDocker("node1", "secret", "rm", "grafana-password")
}

// prometheus is a Prometheus that is called from outside of the cluster.
type prometheus struct {
	*cluster
	api string
}

func (p prometheus) get(path string, data any, args ...string) error {
	r := p.outside(append([]string{"curl", "-sSG", "-m", "10", p.api + path}, args...)...)
	if r.code != 0 {
		return fmt.Errorf("%s: %v", path, r)
	}
	answer := struct {
		Status, Error string
		Data          any
	}{Data: data}
	if err := json.Unmarshal([]byte(r.out), &answer); err != nil || answer.Status != "success" {
		return fmt.Errorf("%s %v: %v %s", path, args, err, r.out)
	}
	return nil
}

type target struct {
	ScrapePool, Health, LastError string
	Labels, DiscoveredLabels      map[string]string
}

// testTargets checks that Prometheus reads the metrics of all nodes, has one target for each task, and finds the same as in a Docker swarm.
func (p prometheus) testTargets() {
	p.t.Helper()
	p.eventually("Prometheus reads metrics from nodes and tasks", func() error {
		var found struct{ ActiveTargets, DroppedTargets []target }
		if err := p.get("targets", &found); err != nil {
			return err
		}
		up := map[string]int{}
		for _, t := range found.ActiveTargets {
			if t.Health == "up" {
				up[t.ScrapePool+" "+t.Labels["instance"]+t.Labels["service"]]++
			}
		}
		if up["meshd node1"] != 1 || up["meshd node2"] != 1 || len(up) != 3 {
			return fmt.Errorf("%v of %+v", up, found.ActiveTargets)
		}
		return allDiscovered(found.DroppedTargets) // each job discovers its targets at its own time
	})
}

// allDiscovered returns an error unless the jobs of everything have found the lab's services and tasks.
func allDiscovered(dropped []target) error {
	services, tasks := map[string]int{}, map[string]int{}
	for _, t := range dropped {
		switch l := t.DiscoveredLabels; l["job"] {
		case "all-services":
			services[l["__meta_dockerswarm_service_name"]+" "+l["__meta_dockerswarm_service_mode"]]++
		case "all-tasks":
			tasks[l["__meta_dockerswarm_service_name"]+" on "+l["__meta_dockerswarm_network_name"]]++
		}
	}
	if services["web global"] == 0 || services["worn replicated"] == 0 {
		return fmt.Errorf("services: %v", services)
	}
	// As in Docker, tasks with published ports have one more address, on ingress.
	for what, want := range map[string]int{"client on front": 2, "client on ingress": 0, "web on front": 2, "web on ingress": 2, "db on back": 1} {
		if tasks[what] != want {
			return fmt.Errorf("%d tasks of %s, want %d: %v", tasks[what], what, want, tasks)
		}
	}
	return nil
}

func (p prometheus) testRules() {
	p.t.Helper()
	var rules struct {
		Groups []struct {
			Rules []struct{ Name, Health, LastError string }
		}
	}
	p.eventually("all alerts are evaluated", func() error {
		if err := p.get("rules", &rules); err != nil || len(rules.Groups) != 1 {
			return fmt.Errorf("%+v, %v", rules, err)
		}
		for _, r := range rules.Groups[0].Rules {
			if r.Health != "ok" {
				return fmt.Errorf("%+v", r)
			}
		}
		return nil
	})
}

// testBoard checks that each query of the board has a result, unless the board says what it shows if there is none.
func (p prometheus) testBoard() {
	p.t.Helper()
	text, err := os.ReadFile(filepath.Join(monitoringFiles, "grafana", "meshd.json"))
	if err != nil {
		p.t.Fatal(err)
	}
	var board struct {
		Panels []struct {
			Title       string
			Targets     []struct{ Expr string }
			FieldConfig struct{ Defaults struct{ NoValue string } }
		}
	}
	if err := json.Unmarshal(text, &board); err != nil {
		p.t.Fatal(err)
	}
	values := strings.NewReplacer("$service", ".*", "$__rate_interval", "10s")
	for _, panel := range board.Panels {
		for _, q := range panel.Targets {
			p.eventually("result of "+panel.Title, func() error {
				var found struct{ Result []any }
				if err := p.get("query", &found, "--data-urlencode", "query="+values.Replace(q.Expr)); err != nil {
					return err
				}
				if len(found.Result) == 0 && panel.FieldConfig.Defaults.NoValue == "" {
					return fmt.Errorf("no result of %s", q.Expr)
				}
				return nil
			})
		}
	}
}
