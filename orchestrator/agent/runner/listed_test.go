package runner

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func TestOutdatedList(t *testing.T) {
	for _, c := range []struct {
		listed, inspected string
		runs              bool
	}{
		{"running", "exited", false}, {"created", "running", true}, {"paused", "running", true}, {"running", "", true},
		{"removing", "removing", false}, {"running", "restarting", true}, {"running", "paused", true},
	} {
		socket := filepath.Join(t.TempDir(), "s")
		l, err := net.Listen("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch w.Header().Set("Api-Version", "1.47"); {
			case strings.HasSuffix(r.URL.Path, "/containers/json"):
				fmt.Fprintf(w, `[{"Id":"c","Names":["/db.1.t"],"Labels":{%q:"t"},"State":%q,"Mounts":[{"Type":"volume","Name":"data"}]}]`, netopt.Task, c.listed)
			case c.inspected != "":
				fmt.Fprintf(w, `{"State":{"Status":%q}}`, c.inspected)
			}
		})}
		go server.Serve(l)
		t.Cleanup(func() { server.Close() })
		r, err := New(Config{Socket: socket, TaskDir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		if list, err := r.List(t.Context()); len(list) != 1 || (list[0].State == agent.ContainerRunning) != c.runs {
			t.Errorf("%+v: List returns %+v, %v", c, list, err)
		}
		if users, err := r.VolumeUsers(t.Context(), "data", ""); len(users) != 1 || users[0].Running != c.runs || users[0].Paused != (c.inspected == "paused") {
			t.Errorf("%+v: VolumeUsers returns %+v, %v", c, users, err)
		}
		if r.MayRun(t.Context(), "c") != c.runs {
			t.Errorf("%+v: MayRun returns the opposite", c)
		}
	}
}
