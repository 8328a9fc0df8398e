package scheduler

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

func withPlugin(kind, name string) func(*store.Node) {
	return func(n *store.Node) {
		n.Description.Engine.Plugins = []swarm.PluginDescription{placement.AllPlugins, {Type: kind, Name: name}}
	}
}

func (cl *testCluster) expectVerdict(task string, want ...string) {
	cl.Helper()
	cl.store.View(func(v *store.View) {
		if got := Explain(v, v.Task(task))[0].Reasons; !slices.Equal(got, want) {
			cl.Errorf("the reasons for the first node are %q, want %q", got, want)
		}
	})
}

func TestVolumePlugins(t *testing.T) {
	for _, tc := range []struct {
		driver string
		node   func(*store.Node)
		fits   bool
	}{
		{"vieux/sshfs", withPlugin("Volume", "vieux/sshfs:latest"), true},
		{"docker.io/vieux/sshfs:latest", withPlugin("Volume", "vieux/sshfs:latest"), true},
		{"host:5000/sshfs", withPlugin("Volume", "host:5000/sshfs:latest"), true},
		{"NetApp", withPlugin("Legacy", "NetApp"), true},
		{"local", withPlugin("Log", "syslog"), true},
		{"sshfs", func(*store.Node) {}, true}, // the engine refuses to list its plugins
		{"sshfs", withPlugin("Volume", "sshfs:2"), false},
		{"sshfs", withPlugin("Log", "sshfs:latest"), false},
		{"sshfs:latest", withPlugin("Legacy", "sshfs"), false},
	} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(1, 1, func(_ int, n *store.Node) { tc.node(n) })
			cl.service("web", func(s *swarm.ServiceSpec) {
				m := mount.Mount{Type: mount.TypeVolume, VolumeOptions: &mount.VolumeOptions{DriverConfig: &mount.Driver{Name: tc.driver}}}
				s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{m, m}}
			})
			cl.tasks("web", 1, 1)
			if !tc.fits {
				cl.expectPending("web.001", "no suitable node (missing plugin on 1 node: volume driver "+tc.driver+")")
				cl.expectVerdict("web.001", "volume driver "+tc.driver+" is not installed or not enabled")
				cl.changeNode("n1", withPlugin("Volume", "sshfs:latest"))
			}
			cl.expectSpread("web", map[string]int{"n1": 1})
		})
	}
}

func TestDefaultLogPlugin(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, func(_ int, n *store.Node) { withPlugin("Log", "syslog")(n) })
		c := &store.Cluster{}
		c.Spec.TaskDefaults.LogDriver = &swarm.Driver{Name: "loki"}
		cl.do(func(tx *store.Tx) { tx.Create(c) })
		for _, name := range []string{"none", "syslog"} {
			cl.service(name, func(s *swarm.ServiceSpec) { s.TaskTemplate.LogDriver = &swarm.Driver{Name: name} })
			cl.tasks(name, 1, 2)
			cl.expectSpread(name, map[string]int{"n1": 1, "n2": 1})
		}
		cl.service("web", nil)
		cl.tasks("web", 1, 2)
		cl.expectVerdict("web.001", "log driver loki is not installed or not enabled")
		cl.changeNode("n2", withPlugin("Log", "loki:latest"))
		cl.expectSpread("web", map[string]int{"n2": 2})
	})
}

func TestFullDiskCanBeIgnored(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, func(_ int, n *store.Node) {
			n.Description.Engine.Labels = map[string]string{label.DiskFull: placement.NoInodes}
		})
		cl.service("web", nil)
		cl.tasks("web", 1, 1)
		cl.expectPending("web.001", "no suitable node (disk full on 1 node)")
		cl.expectVerdict("web.001", "disk out of inodes")
		cl.changeNode("n1", func(n *store.Node) { n.Spec.Labels = map[string]string{label.DiskFull: placement.IgnoreDisk} })
		cl.expectSpread("web", map[string]int{"n1": 1})
	})
}

func TestReservedCPUsAndNamedResources(t *testing.T) {
	gpu := func(name string) []swarm.GenericResource {
		return []swarm.GenericResource{{NamedResourceSpec: &swarm.NamedGenericResource{Kind: "gpu", Value: name}}}
	}
	for _, want := range []swarm.Resources{{NanoCPUs: 2e9}, {GenericResources: gpu("n2")}} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(1, 2, func(i int, n *store.Node) {
				n.Description.Resources = swarm.Resources{NanoCPUs: int64(i) * 1e9, GenericResources: gpu(n.ID)}
			})
			cl.service("web", func(s *swarm.ServiceSpec) {
				s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &want}
			})
			cl.tasks("web", 1, 2)
			cl.expectSpread("web", map[string]int{"n2": 1})
		})
	}
}
