package runner

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// The engine saves the container again at each request, so newer engines get all networks in the create request. The
// network driver must find the container's hosts file with both old and new engines.
func TestNetworksAtCreate(t *testing.T) {
	for version, connects := range map[string]int{"1.41": 1, "1.44": 0} {
		t.Run(version, func(t *testing.T) {
			dir := t.TempDir()
			l, err := net.Listen("unix", filepath.Join(dir, "d.sock"))
			if err != nil {
				t.Fatal(err)
			}
			var create struct{ NetworkingConfig network.NetworkingConfig }
			var connected []string
			answer := func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Api-Version", version)
				w.Header().Set("Content-Type", "application/json")
				switch path := r.URL.Path; {
				case strings.HasSuffix(path, "/info"):
					_, _ = io.WriteString(w, `{"DockerRootDir":"/data"}`)
				case strings.HasSuffix(path, "/containers/create"):
					if err := json.NewDecoder(r.Body).Decode(&create); err != nil {
						t.Error(err)
					}
					_ = json.NewEncoder(w).Encode(container.CreateResponse{ID: "c1"})
				case strings.HasSuffix(path, "/connect"):
					connected = append(connected, path)
				case r.Method == http.MethodPost:
					_, _ = io.WriteString(w, "{}")
				default:
					_, _ = io.WriteString(w, "[]")
				}
			}
			s := &http.Server{Handler: http.HandlerFunc(answer)}
			go func() { _ = s.Serve(l) }()
			defer s.Close()
			r, err := New(Config{Socket: l.Addr().String(), TaskDir: filepath.Join(dir, "tasks"), PreferOffline: true})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			ingress, ov := stubNetwork("i", "ingress", 4096, "10.255.0.0/16", true), stubNetwork("o", "ov", 4097, "10.0.1.0/24", false)
			task := meshTask("t1", map[string]protocol.Network{"10.255.0.9/16": ingress, "10.0.1.9/24": ov}, "10.255.0.9/16", "10.0.1.9/24")
			if id, err := r.Prepare(t.Context(), task); id != "c1" || err != nil {
				t.Fatalf("container %q, %v", id, err)
			}
			if len(connected) != connects || len(create.NetworkingConfig.EndpointsConfig) != 2-connects {
				t.Errorf("created with %v, then connected by %v", create.NetworkingConfig.EndpointsConfig, connected)
			}
			if e := create.NetworkingConfig.EndpointsConfig["ingress"]; e != nil && e.DriverOpts[netopt.Hosts] != r.hostsLink("t1") {
				t.Errorf("options of the mesh network: %v", e.DriverOpts)
			}
			if file, err := os.Readlink(r.hostsLink("t1")); file != "/data/containers/c1/hosts" || err != nil {
				t.Errorf("hosts file %q, %v", file, err)
			}
			r.removeStaleFiles(nil)
			if left, err := os.ReadDir(r.cfg.TaskDir); len(left) > 0 || err != nil {
				t.Errorf("left %v, %v", left, err)
			}
		})
	}
}
