package diagnose

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/report"
)

func TestCheckQueriesAllHosts(t *testing.T) {
	good := clitest.Daemon(t, clitest.Answer(report.Check{Node: "a"}))
	bad := clitest.Daemon(t, clitest.Answer(report.Check{Node: "b", Differences: []report.Difference{{Part: "overlay", What: "route"}}}))
	reports, err := checkEach(t.Context(), []string{"unix://" + string(good), "unix:///no/such/socket", "unix://" + string(bad)})
	if err == nil || !strings.Contains(err.Error(), "unix:///no/such/socket: ") || len(reports) != 2 || reports[1].Node != "b" {
		t.Errorf("%+v, %v", reports, err)
	}
}

func TestFlowsFollowPrintsEachConnectionOnce(t *testing.T) {
	flow := func(port uint16) report.Flow {
		return report.Flow{Service: "web", Client: netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), port), State: "open"}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var asked atomic.Int32
	s := clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("service") != "web" || r.URL.Query().Get("all") != "1" {
			t.Errorf("asked for %s", r.URL)
		}
		flows := []report.Flow{flow(1)}
		if asked.Add(1) > 1 {
			flows = append(flows, flow(2))
			defer cancel()
		}
		clitest.Answer(flows)(w, r)
	})
	var out bytes.Buffer
	err := Flows(ctx, &out, meshapi.New(s), FlowsOptions{Service: "web", All: true, Follow: true, Format: "table"})
	if err != nil && !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	text := out.String()
	if strings.Count(text, "SERVICE") != 1 || strings.Count(text, "192.0.2.1:1") != 1 {
		t.Errorf("printed:\n%s", text)
	}
}

func TestFormats(t *testing.T) {
	s := clitest.Daemon(t, clitest.Answer([]report.Flow{{Service: "web", Node: "node2", IdleSeconds: 90}}))
	for format, want := range map[string]string{
		"table":                  "About a minute",
		"{{.Service}}@{{.Node}}": "web@node2\n",
		"json":                   `"Service":"web"`,
		"table {{.Node}}":        "NODE\nnode2\n",
	} {
		var out bytes.Buffer
		if err := Flows(t.Context(), &out, meshapi.New(s), FlowsOptions{Format: format}); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: %q, %v", format, out.String(), err)
		}
	}
	var out bytes.Buffer
	tr := report.Trace{Steps: []report.Step{{Hop: "name", Says: "web is 10.0.0.2", OK: true}, {Hop: "vip", Says: "no backend", Advice: "look"}}}
	if err := printTrace(&out, "pretty", tr); err != nil || !strings.Contains(out.String(), "BROKEN  no backend\n") || !strings.Contains(out.String(), "-> look") {
		t.Errorf("%q, %v", out.String(), err)
	}
	out.Reset()
	if err := printTrace(&out, "{{.Hop}}:{{.OK}}", tr); err != nil || out.String() != "name:true\nvip:false\n" {
		t.Errorf("%q, %v", out.String(), err)
	}
}

// fakeEngine has the container of one task.
type fakeEngine struct{}

func (fakeEngine) ContainerInspect(_ context.Context, id string, _ client.ContainerInspectOptions) (client.ContainerInspectResult, error) {
	if id != "c1" {
		return client.ContainerInspectResult{}, errors.New("no such container")
	}
	return client.ContainerInspectResult{Container: container.InspectResponse{Config: &container.Config{Labels: map[string]string{taskLabel: "t1"}}}}, nil
}

func TestTaskOf(t *testing.T) {
	for ref, want := range map[string]string{"c1": "t1", "web.1": "web.1", "10.0.0.2": "10.0.0.2"} {
		if got := taskOf(t.Context(), fakeEngine{}, ref); got != want {
			t.Errorf("%s: %s", ref, got)
		}
	}
}
