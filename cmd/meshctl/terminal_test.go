package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing"
)

// maliciousText is a possible name of a node or object. Unescaped, it would print another line,
// in red.
const maliciousText = "x\nnode9 Ready\x1b[31m\r\u009b2J"

// maliciousDaemon is the API of a manager whose cluster contains such names and messages
// everywhere. It stores updates of its service.
type maliciousDaemon struct {
	updated swarm.ServiceSpec
	raw     bool // merged logs have programOutput
}

// programOutput sets the title and the clipboard, clears the screen in two ways, overwrites its line, and leaves a color on.
const programOutput = "\x1b]0;title\a\x1b]52;c;aGk=\x1b\\\x1b[2J\u009b2J\x9b2J\rforged \x1b[32mgrün"

// sendBytewise sends programOutput as the engine would if a program wrote it byte by byte.
func sendBytewise(w http.ResponseWriter, r *http.Request) {
	var out io.Writer = w
	if r.Method == http.MethodPost {
		_, _ = io.Copy(io.Discard, r.Body)
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
		out = conn
	}
	if strings.Contains(r.URL.Path, "/shell/") {
		fmt.Fprint(out, programOutput)
		return
	}
	for _, b := range []byte(programOutput) {
		_, _ = out.Write([]byte{1, 0, 0, 0, 0, 0, 0, 1, b})
	}
}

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
	case path == "/mesh/logs" && d.raw:
		reply(report.LogLine{Service: "shop_web", Bytes: []byte(programOutput), Stderr: r.URL.Query().Get("tail") == "1"})
	case path == "/mesh/logs":
		reply(map[string]any{"Service": maliciousText, "Node": maliciousText, "Text": "\x1b[32mgreen\x1b[0m"})
		reply(map[string]any{"Error": maliciousText})
	case strings.HasSuffix(path, "/logs"), strings.HasSuffix(path, "/start"), strings.HasSuffix(path, "/attach"):
		sendBytewise(w, r)
	case strings.HasPrefix(path, "/containers/") && path != "/containers/json", strings.HasPrefix(path, "/exec/"):
		config := map[string]any{"Tty": strings.Contains(path, "/shell/")}
		id := strings.Split(path, "/")[2]
		reply(map[string]any{"Id": id, "Name": maliciousText, "Config": config, "State": map[string]any{"Running": true}})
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
	case path == report.ListProblems.Path:
		reply(report.Problems{{ID: "abcd", Summary: maliciousText, Output: maliciousText, Advice: maliciousText}})
	case path == "/mesh/doctor":
		reply(doctor.Reports{Reports: []doctor.Report{{Hostname: maliciousText, Findings: []doctor.Finding{{Check: maliciousText, Level: maliciousText, Says: maliciousText, Advice: maliciousText}}}}})
	case path == "/mesh/net/checks":
		reply(observe.Reports{Reports: []observe.Report{
			{Hostname: maliciousText, DataPath: maliciousText, Differences: []observe.Difference{{Part: maliciousText, What: maliciousText, Want: maliciousText}}}, {Hostname: maliciousText, Error: maliciousText},
		}})
	case path == "/mesh/http":
		reply(routing.Status{
			Root: "-----BEGIN \x1b[31mCERTIFICATE-----\n", Problems: []routing.Problem{{Name: maliciousText, Text: maliciousText}},
			Routes: []routing.Route{{Host: maliciousText, ServiceName: maliciousText, Problem: maliciousText}},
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
		if line == "service logs s1" { // a pipe gets the output of programs as it is
			text = strings.Replace(text, "\x1b[32mgreen\x1b[0m", "green", 1)
		}
		if strings.ContainsAny(text, "\x1b\r\u009b") || strings.Contains(text, "\nnode9") || !strings.Contains(text, `x\n`) {
			t.Errorf("meshctl %s prints %q", line, text)
		}
	}
}

func TestOnlyColorsReachATerminal(t *testing.T) {
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, (&maliciousDaemon{raw: true}).ServeHTTP)))
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	run := func(line string, isTerminal bool) string {
		var out bytes.Buffer
		cli := clitest.NewCLI(t, command.WithInputStream(io.NopCloser(strings.NewReader(""))), command.WithCombinedStreams(&out))
		cli.Out().SetIsTerminal(isTerminal)
		cli.Err().SetIsTerminal(isTerminal)
		top := newTopLevel(cli)
		top.SetArgs(strings.Fields(line))
		root, rest, err := top.HandleGlobalFlags()
		if err = cmp.Or(err, top.Initialize()); err != nil {
			t.Fatal(err)
		}
		root.SetArgs(rest)
		if err := root.ExecuteContext(t.Context()); err != nil {
			t.Errorf("meshctl %s: %v", line, err)
		}
		return out.String()
	}
	const escaped = `\x1b]0;title\a\x1b]52;c;aGk=\x1b\\x1b[2J\u009b2J\x9b2J\rforged ` + "\x1b[32mgrün\x1b[0m"
	for _, line := range []string{
		"service logs s1", "service logs --raw s1", "service logs --tail 1 s1", "stack logs shop", "compose -p shop logs",
		"logs c1", "logs shell", "container logs c1", "exec c1 true", "container attach --no-stdin --sig-proxy=false c1",
	} {
		if got := run(line, true); !strings.Contains(got, escaped) {
			t.Errorf("meshctl %s prints %q to a terminal, want %q", line, got, escaped)
		}
		if got := run(line, false); !strings.Contains(got, programOutput) {
			t.Errorf("meshctl %s prints %q to a pipe, want %q", line, got, programOutput)
		}
	}
	for _, line := range []string{
		"service inspect s1", "node ls --format {{.Hostname}}", "problem ls --format json", "container inspect c1",
	} {
		if got := run(line, true); strings.ContainsAny(got, "\r\u009b") || !strings.Contains(got, `\u009b2J`) {
			t.Errorf("meshctl %s prints %q to a terminal", line, got)
		}
	}
	if got := run("container attach --no-stdin --sig-proxy=false shell", true); got != programOutput {
		t.Errorf("a session with a terminal gets %q, want %q", got, programOutput)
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
