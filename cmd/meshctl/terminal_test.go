package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/web"
)

// maliciousText is a possible name of a node or object. Unescaped, it would print another line,
// in red.
const maliciousText = "x\nnode9 Ready\x1b[31m\r\u009b2J"

// maliciousDaemon is the API of a manager whose cluster contains such names and messages
// everywhere. It stores updates of its service.
type maliciousDaemon struct{ updated swarm.ServiceSpec }

func (d *maliciousDaemon) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	labels := map[string]string{"com.docker.stack.namespace": maliciousText, maliciousText: maliciousText}
	replicas := uint64(1)
	service := swarm.Service{ID: "s1"}
	service.Spec.Name, service.Spec.Labels = maliciousText, labels
	service.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
	service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: maliciousText, Env: []string{"A=" + maliciousText}, Hostname: maliciousText}
	node := swarm.Node{ID: "n1"}
	node.Description.Hostname, node.Spec.Labels, node.Status.Message = maliciousText, labels, maliciousText
	task := swarm.Task{ID: "t1", ServiceID: "s1", NodeID: "n1", Slot: 1, DesiredState: swarm.TaskStateRunning}
	task.Spec.ContainerSpec, task.Status.Err, task.Status.Message, task.Status.State = service.Spec.TaskTemplate.ContainerSpec, maliciousText, maliciousText, swarm.TaskStateFailed
	reply := func(v any) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(v)
	}
	w.Header().Set("Api-Version", "1.52")
	path := strings.TrimPrefix(r.URL.Path, "/v1.52")
	switch {
	case path == "/_ping":
		fmt.Fprint(w, "OK")
	case path == "/info":
		reply(map[string]any{"Swarm": map[string]any{"NodeID": "n1"}})
	case path == "/nodes":
		reply([]swarm.Node{node})
	case strings.HasPrefix(path, "/nodes/"):
		reply(node)
	case path == "/services":
		reply([]swarm.Service{service})
	case strings.HasSuffix(path, "/update"):
		_ = json.NewDecoder(r.Body).Decode(&d.updated)
		reply(swarm.ServiceUpdateResponse{Warnings: []string{maliciousText}})
	case path == "/mesh/logs":
		reply(map[string]any{"Service": maliciousText, "Node": maliciousText, "Text": "\x1b[32mgreen\x1b[0m"})
		reply(map[string]any{"Error": maliciousText})
	case strings.HasPrefix(path, "/services/"):
		reply(service)
	case path == "/tasks":
		reply([]swarm.Task{task})
	case path == "/tasks/t1":
		reply(task)
	case path == "/configs/c1":
		config := swarm.Config{ID: "c1"}
		config.Spec.Name, config.Spec.Data = maliciousText, []byte("a:\tb\r\nc\x1b[31m\n")
		reply(config)
	case path == "/events":
		reply(map[string]any{"Type": "node", "Action": "update", "Actor": map[string]any{"ID": "n1", "Attributes": map[string]string{"name": maliciousText}}})
	case path == "/containers/json":
		reply([]container.Summary{{ID: "c1", Names: []string{"/a"}, Image: maliciousText, Command: maliciousText}})
	case path == "/system/df":
		reply(map[string]any{"ContainerUsage": map[string]any{"Items": []container.Summary{{ID: "c1", Names: []string{"/a"}, Image: maliciousText, Command: maliciousText}}}})
	case path == report.ProblemsPath:
		reply(report.Problems{{ID: "abcd", Summary: maliciousText, Output: maliciousText, Advice: maliciousText}})
	case path == "/mesh/doctor":
		reply(doctor.Reports{Reports: []doctor.Report{{Hostname: maliciousText, Findings: []doctor.Finding{{Check: maliciousText, Level: maliciousText, Says: maliciousText, Advice: maliciousText}}}}})
	case path == "/mesh/net/checks":
		reply(observe.Reports{Reports: []observe.Report{
			{Hostname: maliciousText, DataPath: maliciousText, Differences: []observe.Difference{{Part: maliciousText, What: maliciousText, Want: maliciousText}}}, {Hostname: maliciousText, Error: maliciousText},
		}})
	case path == "/mesh/http":
		reply(web.Status{
			Root: "-----BEGIN \x1b[31mCERTIFICATE-----\n", Problems: []web.Problem{{Name: maliciousText, Text: maliciousText}},
			Routes: []web.Route{{Host: maliciousText, ServiceName: maliciousText, Problem: maliciousText}},
		})
	case path == "/mesh/tasks/t1/explain":
		reply(map[string]any{"Name": maliciousText, "Status": task.Status, "Nodes": []any{map[string]any{"Hostname": maliciousText, "Reasons": []string{maliciousText}}}})
	default:
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusConflict)
		_ = json.NewEncoder(w).Encode(map[string]string{"message": "no " + maliciousText})
	}
}

func TestClusterTextIsEscapedAtTheTerminal(t *testing.T) {
	d := &maliciousDaemon{}
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, d.ServeHTTP)))
	for _, line := range []string{
		"node ls", "node ps n1", "node inspect --pretty n1", "service ls", "service ps s1", "service ps --no-trunc s1", "service inspect --pretty s1", "stack ls", "ps --no-trunc",
		"events --since 1 --until 2", "doctor", "problems", "problem silence abcd", "net check", "net flows", "system df -v", "service update --detach s1", "task explain t1", "secret ls", "service logs s1", "http ls",
	} {
		out, errs, err := meshctlHere(t, "", strings.Fields(line)...)
		text := out + errs + errorText(err)
		if line == "service logs s1" { // the output of programs is not changed
			text = strings.Replace(text, "\x1b[32mgreen\x1b[0m", "green", 1)
		}
		if strings.ContainsAny(text, "\x1b\r\u009b") || strings.Contains(text, "\nnode9") || !strings.Contains(text, `x\n`) {
			t.Errorf("meshctl %s prints %q", line, text)
		}
	}
}

func TestConfigsAreEscapedAtTheTerminal(t *testing.T) {
	d := &maliciousDaemon{}
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, d.ServeHTTP)))
	out, errs, err := meshctlHere(t, "", "config", "inspect", "--pretty", "c1")
	if err != nil || !strings.Contains(out, "a:\tb\nc\\x1b[31m\n") || !strings.Contains(out, `x\nnode9`) {
		t.Errorf("%v\n%q\n%s", err, out, errs)
	}
	if out, _, _ := meshctlHere(t, "", "config", "inspect", "--format", "{{printf `%s` .Spec.Data}}", "c1"); !strings.Contains(out, "\r\nc\x1b[31m") {
		t.Errorf("by a template: %q", out)
	}
}

// The root certificate of the swarm's internal CA is untrusted text, because any node can replace it.
func TestRootIsEscapedAtTheTerminal(t *testing.T) {
	d := &maliciousDaemon{}
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, d.ServeHTTP)))
	if out, errs, err := meshctlHere(t, "", "http", "root"); err != nil || out != "-----BEGIN \\x1b[31mCERTIFICATE-----\n" {
		t.Errorf("%v\n%q\n%s", err, out, errs)
	}
}

func TestOtherOutputIsExact(t *testing.T) {
	d := &maliciousDaemon{}
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, d.ServeHTTP)))
	quoted, _ := json.Marshal(maliciousText)
	for line, want := range map[string]string{
		"node ls --format {{.Hostname}}": maliciousText, "node ls --format json": string(quoted), "service inspect s1": string(quoted), "node inspect n1": string(quoted),
		"service inspect --format {{.Spec.Name}} s1": maliciousText, "problem ls --format json": string(quoted), "problem ls -q": "abcd\n", "doctor --format json": string(quoted), "service logs --raw s1": "\x1b[32mgreen\x1b[0m\n",
	} {
		if out, errs, _ := meshctlHere(t, "", strings.Fields(line)...); !strings.Contains(out, want) {
			t.Errorf("meshctl %s prints %q %q, want %q in it", line, out, errs, want)
		}
	}
	if _, _, err := meshctlHere(t, "", "service", "update", "--detach", "--force", "s1"); err != nil {
		t.Fatal(err)
	}
	if c := d.updated.TaskTemplate.ContainerSpec; c == nil || c.Env[0] != "A="+maliciousText || d.updated.Labels[maliciousText] != maliciousText {
		t.Errorf("the update changed the spec to %+v", d.updated)
	}
}

// Docker's command compares the roots of the nodes with that of the swarm, and certificates have line breaks.
func TestRotationOfTheCAFinishes(t *testing.T) {
	root := swarm.TLSInfo{TrustRoot: "first\nsecond\n"}
	var lists atomic.Int32
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.52")
		switch {
		case strings.HasSuffix(r.URL.Path, "/swarm"):
			_ = json.NewEncoder(w).Encode(swarm.ClusterInfo{TLSInfo: root})
		case !strings.HasSuffix(r.URL.Path, "/nodes"):
		case lists.Add(1) > 1:
			http.Error(w, "the rotation had already finished", http.StatusConflict)
		default:
			_ = json.NewEncoder(w).Encode([]swarm.Node{{Description: swarm.NodeDescription{TLSInfo: root}}})
		}
	})))
	if _, _, err := meshctlHere(t, "", "swarm", "ca", "--rotate", "--quiet"); err != nil {
		t.Error(err)
	}
}
