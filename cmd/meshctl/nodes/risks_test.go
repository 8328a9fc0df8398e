package nodes

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/orchestrator/label"
)

func (f *fakeSwarm) ServiceList(context.Context, client.ServiceListOptions) (client.ServiceListResult, error) {
	return client.ServiceListResult{Items: f.services}, nil
}

func TestUpgradeStopsForServicesAtRisk(t *testing.T) {
	const router = "traefik.http.routers.a.rule=Host(`a.example`) mesh.http.traefik-1.host=a.example"
	for _, c := range []struct{ level, labels, flags, want string }{
		{"1", "mesh.publish=wg0 mesh.http.host=a.example", "", "mesh.publish.8080"},
		{"1", "mesh.publish.8080=wg0 mesh.http.host=a.example", "", ""},
		{"2", "mesh.publish=wg0 mesh.http.host=a.example", "", ""},
		{"1", router, "", "traefik.enable=true is missing"},
		{"1", router + " traefik.enable=true", "", ""},
		{"2", "mesh.allow.to=node.example", "", "node.example leads to a node"},
		{"2", "mesh.allow.to=*.floating.example", "", "floating.example leads to a node"},
		{"2", "mesh.allow.to=node.example,node.example:22,other.example,unknown.example", "", ""},
		{"3", "mesh.allow.to=node.example", "", ""},
		{"2", "mesh.publish=10.0.0.0/8", "", "published on 192.0.2.53"},
		{"2", "mesh.publish=192.0.2.53", "", "published on 192.0.2.64/28"},
		{"2", "mesh.http.host=a.example mesh.http.publish=10.0.0.1", "", "published on 192.0.2.53"},
		{"2", "", "--publish-on 10.0.0.1", "published on 192.0.2.53"},
		{"2", "", "--publish-on=10.0.0.1", "published on 192.0.2.53"},
		{"2", "mesh.publish=192.0.2.53,192.0.2.65", "--publish-on 10.0.0.1", ""},
		{"2", "mesh.idle=15m", "", "mesh.idle was ignored"},
		{"2", "mesh.scale=1..3", "", "mesh.scale was ignored"},
		{"2", "mesh.protocol=80/http", "", "mesh.protocol was ignored"},
		{"3", "mesh.idle=15m", "", ""},
		{"2", "mesh.publish=127.0.0.1", "", ""},
	} {
		t.Run(c.level+c.labels+c.flags, func(t *testing.T) {
			m := newMachines(t, "")
			m.stub("ip", `printf 'local %s\n' '127.0.0.1 dev lo proto kernel' '192.0.2.9 dev eth0 proto kernel' '192.0.2.53 dev lo proto kernel' '192.0.2.64/28 dev eth0'`)
			m.stub("getent", `case $3 in node.*) echo 192.0.2.1 RAW ;; *.floating.*) echo 192.0.2.9 RAW ;; other.*) echo 198.51.100.1 RAW ;; *) exit 2 ;; esac`)
			m.stub("systemctl", `echo "..$STUBS"`)
			m.stub("dpkg", `echo "$MESHD_UPGRADE" >>"$STUBS/log"`)
			m.write("cmdline", strings.ReplaceAll("meshd "+c.flags+" ", " ", "\x00"))
			s := swarm.Service{Endpoint: swarm.Endpoint{Ports: []swarm.PortConfig{{PublishedPort: 8080}}}}
			s.Spec.Name, s.Spec.Labels = "shop", map[string]string{}
			for l := range strings.FieldsSeq(c.labels) {
				key, value, _ := strings.Cut(l, "=")
				s.Spec.Labels[key] = value
			}
			cli := newCLI(t, connect.DefaultHost, nodeAt("local", "192.0.2.1"))
			cli.api.services, cli.api.spec.Labels = []swarm.Service{s}, map[string]string{label.Traefik: "on"}
			cli.api.nodes[0].Description.Engine.Labels[label.Capability] = c.level
			o := UpgradeOptions{Package: m.write("new.deb", "2"), Check: c.want == ""}
			err := Upgrade(t.Context(), cli, nil, o)
			m.want("log", "")
			if c.want != "" {
				wantError(t, err, "shop: ", c.want, "--force")
				o.Force = true
				err = Upgrade(t.Context(), cli, nil, o)
				m.want("log", "force\n")
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestPackageStopsForServicesAtRisk(t *testing.T) {
	for tool, path := range map[string]string{"dpkg": "deb/postinst", "rpm": "rpm/post"} {
		script, err := os.ReadFile("../../packaging/" + path)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct{ manager, status, force, log string }{
			{"id", "0", "", "restart\n"}, {"", "1", "", "restart\n"}, {"id", "1", "", ""}, {"id", "3", "", ""}, {"id", "3", "force", "restart\n"},
		} {
			m := newMachines(t, "")
			for _, name := range []string{"systemctl", "deb-systemd-invoke", "deb-systemd-helper"} {
				m.stub(name, `case $1 in *restart) echo restart >>"$STUBS/log" ;; esac`)
			}
			m.stub("meshctl", `[ "$3" != info ] || exec echo `+c.manager+"; echo shop >&2; exit "+c.status)
			m.stub(tool, m.write("post", strings.ReplaceAll(string(script), "/run/systemd/system", m.dir))+" 2 || [ "+tool+" = rpm ]")
			t.Setenv("MESHD_UPGRADE", c.force)
			out, err := exec.Command("sh", "-c", prelude+installScripts["."+path[:3]]).CombinedOutput()
			if stops := c.log == ""; (err != nil) != stops || strings.Contains(string(out), "shop") != stops {
				t.Errorf("%s, %+v: got %v: %s", path, c, err, out)
			}
			m.want("log", c.log)
		}
	}
}

func TestSecondWriterOnNFS(t *testing.T) {
	var s swarm.Service
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{
		VolumeOptions: &mount.VolumeOptions{DriverConfig: &mount.Driver{Options: map[string]string{"type": "nfs4"}}},
	}}}
	for order, want := range map[swarm.UpdateOrder]int{swarm.UpdateOrderStartFirst: 1, swarm.UpdateOrderStopFirst: 0} {
		s.Spec.UpdateConfig = &swarm.UpdateConfig{Order: order}
		if got := (survey{}).secondWriter(s); len(got) != want {
			t.Errorf("%s: got %q, want %d risks", order, got, want)
		}
	}
}
