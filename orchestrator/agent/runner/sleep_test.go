package runner

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/agenttest"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

// sleepRig is a real agent with one task of a service that sleeps.
type sleepRig struct {
	*testing.T
	*fixture
	managers *agenttest.Managers
	task     agent.Task
	restart  func(meanwhile func())
}

func (f *fixture) testSleep(t *testing.T) {
	f.keeper.Command = []string{filepath.Join(f.engine.dir, "task"), "echo"}
	for name, test := range map[string]func(*sleepRig){
		"ports": (*sleepRig).ports, "health": (*sleepRig).health, "postgres": (*sleepRig).postgres, "prune": (*sleepRig).prune, "restarts": (*sleepRig).restarts,
		"typo": (*sleepRig).wrongPort, "empty": (*sleepRig).keptVolume,
	} {
		t.Run(name, func(t *testing.T) {
			r, dir := &sleepRig{T: t, fixture: f, managers: agenttest.NewManagers(&agenttest.Log{})}, t.TempDir()
			r.task = runnertest.Task("sleep"+name, "listen", "0.0.0.0:80")
			r.task.Service.Labels, r.task.Task.Status.State = map[string]string{label.Idle: "1m", label.IdleWait: "2m"}, swarm.TaskStateAssigned
			stop := f.startAgent(t, r.managers, dir)
			defer func() { stop() }()
			r.restart = func(meanwhile func()) { stop(); meanwhile(); stop = f.startAgent(t, r.managers, dir) }
			test(r)
			r.send()
			eventually.True(t, "the container is removed", func() bool { return r.container() == "" })
			eventually.True(t, "the helpers end with the task", func() bool { return len(r.holders()) == 0 })
		})
	}
}

func (r *sleepRig) ok(_ any, err error) {
	if r.Helper(); err != nil {
		r.Fatal(err)
	}
}

func (r *sleepRig) send(tasks ...protocol.Assignment) {
	eventually.True(r, "session", func() bool {
		return r.managers.Send(protocol.Message{Heartbeat: time.Minute, Tasks: &protocol.Tasks{Full: true, Set: tasks}})
	})
}

func (r *sleepRig) spec() *swarm.ContainerSpec { return r.task.Task.Spec.ContainerSpec }
func (r *sleepRig) status() swarm.TaskStatus   { return r.managers.Status(r.task.Task.ID) }

func (r *sleepRig) reach(state swarm.TaskState) {
	r.Helper()
	r.task.Task.DesiredState = state
	r.send(r.task.Assignment)
	eventually.Within(time.Minute).Every(time.Millisecond).True(r, string(state), func() bool {
		if s := r.status(); s.State == swarm.TaskStateFailed || s.State == swarm.TaskStateRejected {
			r.Fatal(s.Err)
		}
		return r.status().State == state
	})
}

func (r *sleepRig) container() string {
	id, _ := r.Engine.FindContainer(r.ctx, r.task.Task.ID)
	return id
}

func (r *sleepRig) holders() []container.Summary {
	list, err := r.Engine.Containers(r.ctx, client.Filters{}.Add("name", helper.SleepPrefix).Add("status", "running"))
	r.ok(nil, err)
	return list
}

// wake starts the task, which must accept a connection as soon as it runs.
func (r *sleepRig) wake(port uint16) io.ReadWriter {
	r.Helper()
	r.reach(swarm.TaskStateRunning)
	conn, err := r.Dial(r.ctx, r.task.Task.ID, port)
	r.ok(nil, err)
	r.Cleanup(func() { conn.Close() })
	return conn
}

func (r *sleepRig) recreatedAfter(fault func()) {
	r.Helper()
	old := r.container()
	fault()
	r.send(r.task.Assignment)
	eventually.True(r, "a new container", func() bool { return r.status().ContainerStatus.ContainerID != old })
}

func (r *sleepRig) ports() {
	r.spec().Args, r.spec().Mounts = []string{"listen", "127.0.0.1:1", "200ms", "0.0.0.0:80"}, []mount.Mount{{Type: mount.TypeVolume, Target: "/data"}}
	r.wake(80)
	eventually.True(r, "the task refuses to sleep", func() bool {
		return strings.HasPrefix(r.status().Err, staysAwake+"sleep would lose the data in /data.")
	})
	r.task.Service.Labels = nil
	r.send(r.task.Assignment)
	eventually.True(r, "the refusal goes with the label", func() bool { return !strings.HasPrefix(r.status().Err, staysAwake) })
}

const staysAwake = "stays awake: "

// keptVolume has an anonymous volume, which its node would keep.
func (r *sleepRig) keptVolume() {
	r.spec().Mounts, r.task.Watch.Volumes = []mount.Mount{{Type: "volume", Target: "/configdb"}}, true
	r.wake(80)
	eventually.True(r, "the task is fit to sleep", func() bool {
		deaf, err := r.Deaf(r.task.Task.ID)
		return !deaf && err == nil && !strings.HasPrefix(r.status().Err, staysAwake)
	})
}

func (r *sleepRig) wrongPort() {
	labels := func(port string) map[string]string {
		return map[string]string{label.Idle: "1m", label.IdleWait: "1s", label.HTTPPort: port}
	}
	r.task.Service.Labels, r.task.Task.DesiredState = labels("81"), swarm.TaskStateRunning
	r.send(r.task.Assignment)
	eventually.True(r, "the task is starting, and names the port", func() bool {
		return r.status().State == swarm.TaskStateStarting && strings.Contains(r.status().Err, "nothing listens on 0.0.0.0:81")
	})
	r.task.Service.Labels = labels("80")
	if r.wake(80); strings.Contains(r.status().Err, "listens") {
		r.Errorf("the running task still says %q", r.status().Err)
	}
}

func (r *sleepRig) health() {
	r.task.Service.Labels[label.HTTPPort] = "80"
	r.spec().Args = []string{"listen", "0.0.0.0:9090", (time.Duration(long.Size(4, 30)) * 100 * time.Millisecond).String(), "0.0.0.0:80"}
	r.spec().Healthcheck = &container.HealthConfig{Test: []string{"CMD", "/task", "exit", "0"}, Interval: time.Hour}
	r.wake(80)
}

// postgres runs the machine's server, with a recovery that takes a while.
func (r *sleepRig) postgres() {
	long.Only(r.T)
	bin, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(bin) == 0 {
		r.Skip("no PostgreSQL on this machine")
	}
	s := r.spec()
	s.Mounts = []mount.Mount{{Type: mount.TypeTmpfs, Target: "/pg"}}
	for _, dir := range []string{"/usr", "/bin", "/lib", "/lib64"} {
		if _, err := os.Stat(dir); err == nil {
			s.Mounts = append(s.Mounts, mount.Mount{Type: mount.TypeBind, Source: dir, Target: dir, ReadOnly: true})
		}
	}
	s.User, s.Env, s.Command = "app", []string{"PGDATA=/pg/data", "PATH=/bin:" + filepath.Dir(bin[0])}, []string{"sh", "-c"}
	s.Args = []string{"initdb -N && touch /pg/data/recovery.signal && postgres -h 0.0.0.0 -p 7000 -k /pg --hot_standby=off --restore_command='sleep 0.2; false'; exit 1"}
	conn, answer := r.wake(7000), make([]byte, 200)
	r.ok(io.WriteString(conn, "\x00\x00\x00\x12\x00\x03\x00\x00user\x00app\x00\x00"))
	if r.ok(conn.Read(answer)); answer[0] != 'R' {
		r.Errorf("the server answers %q, want an authentication message", answer)
	}
}

func (r *sleepRig) prune() {
	local, api := runnertest.LocalTask("", runnertest.LocalNetwork("naps", "")), r.engine.api
	r.task.Local, r.task.Task.Spec.Networks, r.task.HasGateway = local.Local, local.Task.Spec.Networks, true
	r.Cleanup(func() { r.ok(api.NetworkPrune(r.ctx, client.NetworkPruneOptions{})) })
	r.spec().Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "precious", Target: "/data"}}
	r.reach(swarm.TaskStateReady)
	v, err := r.InspectVolume(r.ctx, "precious")
	r.ok(nil, err)
	r.ok(nil, os.WriteFile(v.Mountpoint+"/row", nil, 0o600))
	eventually.True(r, "helpers run", func() bool { return len(r.holders()) == 2 })
	r.keeper.Leave()
	left := r.holders()
	r.ok(nil, r.replaceHelpers(r.ctx))
	if now := r.holders(); len(left) != 2 || len(now) != 2 || now[0].ID == left[0].ID {
		r.Fatalf("helpers after the end of meshd: %v, and after its start: %v; want two each", left, now)
	}
	r.recreatedAfter(func() {
		r.ok(api.ContainerPrune(r.ctx, client.ContainerPruneOptions{}))
		r.ok(api.NetworkPrune(r.ctx, client.NetworkPruneOptions{}))
		if _, err := api.VolumePrune(r.ctx, client.VolumePruneOptions{All: true}); err != nil { // old engines lack the filter
			r.ok(api.VolumePrune(r.ctx, client.VolumePruneOptions{}))
		}
		r.ok(api.ImagePrune(r.ctx, client.ImagePruneOptions{Filters: client.Filters{}.Add("dangling", "false")}))
	})
	r.ok(os.Stat(v.Mountpoint + "/row"))
	r.ok(api.ContainerPrune(r.ctx, client.ContainerPruneOptions{Filters: client.Filters{}.Add("label!", label.Idle)}))
	if r.container() == "" {
		r.Error("the filter of meshd's API does not spare the container")
	}
	r.ok(api.NetworkRemove(r.ctx, "naps", client.NetworkRemoveOptions{}))
	r.wake(80)
	if strings.HasPrefix(r.status().Err, staysAwake) {
		r.Error("a named volume keeps the task awake")
	}
	r.reach(swarm.TaskStateShutdown)
	r.ok(nil, r.RemoveVolume(r.ctx, "precious")) // as after a move
}

func (r *sleepRig) restarts() {
	long.Only(r.T)
	runnertest.Give(&r.task, "secret", "password", "x")
	r.reach(swarm.TaskStateReady)
	r.recreatedAfter(func() { r.restart(func() { r.files.RemoveSecrets(r.task.Task.ID) }) })
	remove := func() { r.ok(r.engine.api.ContainerRemove(r.ctx, r.container(), client.ContainerRemoveOptions{})) }
	r.recreatedAfter(func() { r.restart(remove) })
	eventually.True(r, "a helper runs", func() bool { return len(r.holders()) == 1 })
	old := r.holders()[0].ID
	r.engine.stop(r.T)
	r.engine.start(r.T)
	eventually.Within(time.Minute).True(r, "another helper runs", func() bool { now := r.holders(); return len(now) == 1 && now[0].ID != old })
	remove()
	r.wake(80)
}
