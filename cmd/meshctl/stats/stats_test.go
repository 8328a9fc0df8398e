package stats

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/meshd/routing/measure"
)

func TestPrint(t *testing.T) {
	f := usage.Figures{CPU: 0.25, Memory: 1 << 20, MemoryLimit: 4 << 20, History: usage.History{CPU: []float32{1.5, 0.5}, Memory: []uint64{2 << 20, 1}}}
	api := meshapi.New(clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.RawQuery {
		case "history=false&service=":
			clitest.Answer(usage.Report{
				Services: []usage.Service{{Name: "db", Running: 1}}, Missing: []usage.Missing{{Node: "node3", Reason: "the node is down\x1b[2J"}},
			})(w, r)
		case "history=true&service=web":
			clitest.Answer(usage.Report{Services: []usage.Service{
				{Name: "web", Running: 1, Measured: 1, Figures: f, Tasks: []usage.Task{{Name: "web.1", Node: "node1", Figures: f}}},
			}})(w, r)
		default:
			http.Error(w, `{"message":"page not found"}`, http.StatusNotFound)
		}
	}))
	web := []string{"web"}
	for want, o := range map[string]Options{
		"db 0 of 1 - - - - -":                                                         {},
		"WARNING: partial figures: node3: the node is down":                           {},
		"web (all) 25.00% - 1MiB 4MiB 25.00% 100.00% 150.00% 2MiB web.1 node1 25.00%": {Services: web, History: true},
		`"MemUsage":"1MiB"`:                                                           {Services: web, History: true, Format: "json"},
		"needs the name":                                                              {History: true},
		"is empty":                                                                    {Services: []string{""}},
		"own socket":                                                                  {Services: web},
	} {
		var out strings.Builder
		if err := Print(t.Context(), api, &out, &out, o); err != nil {
			fmt.Fprint(&out, err)
		}
		if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, want) || strings.Contains(got, "\x1b") {
			t.Errorf("%+v: got %q, want %q", o, got, want)
		}
	}
}

func TestPrintRequests(t *testing.T) {
	api := meshapi.New(clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, usage.Get.Path), r.FormValue("service") == "idle":
			clitest.Answer(usage.Report{Services: []usage.Service{{Name: "api"}}})(w, r)
		case r.FormValue("service") == "engine":
			http.Error(w, `{"message":"page not found"}`, http.StatusNotFound)
		default:
			clitest.Answer(usage.RequestReport{Requests: []usage.Requests{{
				Key: measure.Key{Service: "api", Caller: "web"}, Figures: measure.Figures{Rate: 12, Errors: 0.25, P50: 0.000412, P95: 0.00999, P99: 1.5},
			}}})(w, r)
		}
	}))
	for want, o := range map[string]Options{
		"^NAME .* P99 api web 12.00 25.00% 0.00% 0.41ms 10ms 1500ms$": {},
		"^api$":                  {Format: "{{.Name}}"},
		"^web$":                  {Requests: true, Services: []string{"api", "web"}, Format: "{{.From}}"},
		`^{.*"P50":"0.41ms".*}$`: {Requests: true, Format: "json"},
		"^NAME .* -$":            {Services: []string{"idle"}},
		"^No requests":           {Requests: true, Services: []string{"idle"}},
		"own socket":             {Requests: true, Services: []string{"engine"}},
		"no history":             {Requests: true, History: true},
	} {
		var out strings.Builder
		if err := Print(t.Context(), api, &out, &out, o); err != nil {
			fmt.Fprint(&out, err)
		}
		if got := strings.Join(strings.Fields(out.String()), " "); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%+v: got %q, want %q", o, got, want)
		}
	}
}
