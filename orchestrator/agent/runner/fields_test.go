package runner

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// field is a field of a task's template, with its path and a function that returns its value.
type field struct {
	path string
	set  func(*swarm.TaskSpec)
}

// samples returns values for fields that do not accept arbitrary ones.
func samples() map[string]any {
	return map[string]any{
		"ContainerSpec.Hosts":                    "10.9.9.9 other",
		"ContainerSpec.Privileges.AppArmor.Mode": swarm.AppArmorModeDisabled,
	}
}

// fieldsOf returns the fields of a type. get returns the value in a spec and creates the
// structs that contain it.
func fieldsOf(t reflect.Type, path string, get func(*swarm.TaskSpec) reflect.Value) []field {
	switch {
	case t == reflect.TypeFor[netip.Addr]():
		return []field{{path, func(s *swarm.TaskSpec) { get(s).Set(reflect.ValueOf(netip.MustParseAddr("10.8.8.8"))) }}}
	case t.Kind() == reflect.Pointer:
		return fieldsOf(t.Elem(), path, func(s *swarm.TaskSpec) reflect.Value {
			v := get(s)
			next := reflect.New(t.Elem())
			if !v.IsNil() {
				next.Elem().Set(v.Elem()) // a copy, because other specs share it
			}
			v.Set(next)
			return next.Elem()
		})
	case t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		return fieldsOf(t.Elem(), path, func(s *swarm.TaskSpec) reflect.Value {
			v := get(s)
			next := reflect.MakeSlice(t, max(v.Len(), 1), max(v.Len(), 1))
			reflect.Copy(next, v)
			v.Set(next)
			return next.Index(0)
		})
	case t.Kind() == reflect.Struct:
		var out []field
		for i := range t.NumField() {
			f := t.Field(i)
			out = append(out, fieldsOf(f.Type, strings.TrimPrefix(path+"."+f.Name, "."), func(s *swarm.TaskSpec) reflect.Value { return get(s).Field(i) })...)
		}
		return out
	}
	return []field{{path, func(s *swarm.TaskSpec) { change(path, get(s)) }}}
}

// change sets a value that differs from the current one.
func change(path string, v reflect.Value) {
	if sample, ok := samples()[path]; ok {
		v.Set(reflect.ValueOf(sample))
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(v.String() + "7")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(v.Int() + 7e9)
	case reflect.Uint32, reflect.Uint64:
		v.SetUint(v.Uint() ^ 0o111)
	case reflect.Map:
		m := reflect.MakeMap(v.Type())
		m.SetMapIndex(reflect.ValueOf("key"), reflect.ValueOf("value"))
		v.Set(m)
	case reflect.Slice: // of bytes
		v.SetBytes([]byte(`{"a":1}`))
	default:
		panic(fmt.Sprintf("%s: no value of kind %s", path, v.Kind()))
	}
}

// effect returns everything that a task's template results in on the node.
func effect(t agent.Task) string {
	p, err := makePlan(t)
	files, ferr := filesOf(t)
	out, jerr := json.Marshal(p)
	return fmt.Sprintf("%s %v %+v %v %v", out, err, files, ferr, jerr)
}

// bases returns two tasks that together show the effect of all fields: one on no cluster
// network, and one on a cluster network.
func bases() []agent.Task {
	alone := testTask("t")
	give(&alone, secretKey("key"), "sesame")
	give(&alone, configKey("conf"), "text")
	spec := alone.Task.Spec.ContainerSpec
	spec.Privileges = &swarm.Privileges{Seccomp: &swarm.SeccompOpts{Mode: swarm.SeccompModeCustom}}
	spec.Hosts, spec.Ulimits = []string{"10.1.1.1 db"}, []*container.Ulimit{{Name: "nofile"}}
	alone.Task.Spec.Resources = &swarm.ResourceRequirements{Limits: &swarm.Limit{MemoryBytes: 64 << 20}}
	ov := stubNetwork("o", "ov", 4097, "10.0.1.0/24", false)
	attached := meshTask("t", map[string]protocol.Network{"10.0.1.9/24": ov}, "10.0.1.9/24")
	attached.Task.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: "ov"}}
	return []agent.Task{alone, attached}
}

// elsewhere returns the fields that have no effect on the container, with the reason. Other
// tests cover them, and package api lists those.
func elsewhere() map[string]string {
	return map[string]string{
		"ContainerSpec.Privileges.CredentialSpec": "refused by the API",
		"ContainerSpec.Configs.Runtime":           "refused by the API",
		"ContainerSpec.Secrets.SecretName":        "names it in errors only",
		"ContainerSpec.Configs.ConfigName":        "names it in errors only",
		"ContainerSpec.Mounts.ClusterOptions":     "refused by the API",
		"PluginSpec":                              "refused by the API",
		"NetworkAttachmentSpec":                   "refused by the API",
		"Resources.Reservations.NanoCPUs":         "the scheduler's",
		"Resources.Reservations.GenericResources": "the scheduler's; the task has what it was given",
		"RestartPolicy":                           "the service loop's",
		"Placement":                               "the scheduler's",
		"ForceUpdate":                             "a new version of the template, and nothing else",
		"Runtime":                                 "refused by the API unless it is container",
	}
}

// TestEveryFieldReachesTheEngine sets each field of a template separately. Each must change the
// container or its files.
func TestEveryFieldReachesTheEngine(t *testing.T) {
	all := fieldsOf(reflect.TypeFor[swarm.TaskSpec](), "", func(s *swarm.TaskSpec) reflect.Value { return reflect.ValueOf(s).Elem() })
	if len(all) < 90 {
		t.Fatalf("only %d fields found: fieldsOf does not work", len(all))
	}
	known := elsewhere()
	excused := func(path string) bool {
		for k := range known {
			if path == k || strings.HasPrefix(path, k+".") {
				return true
			}
		}
		return false
	}
	for _, f := range all {
		acts := slices.ContainsFunc(bases(), func(task agent.Task) bool {
			before := effect(task)
			container := *task.Task.Spec.ContainerSpec
			task.Task.Spec.ContainerSpec = &container
			f.set(&task.Task.Spec)
			return effect(task) != before
		})
		if !acts && !excused(f.path) {
			t.Errorf("%s has no effect", f.path)
		}
		if why := known[f.path]; acts && why != "" && !strings.HasPrefix(why, "refused") && !strings.HasPrefix(why, "names it") {
			t.Errorf("%s has an effect, but is listed as a field without one", f.path)
		}
	}
}

func TestCheckRequirements(t *testing.T) {
	for _, tc := range []struct{ version, want string }{
		{"1.41", "mount /a: VolumeOptions.Subpath needs an engine with API 1.45"}, {"1.44", "API 1.45"}, {"1.45", ""}, {"1.50", ""}, {"2.0", ""},
	} {
		err := checkRequirements([]requirement{{false, "Other", "9.9"}, {true, "mount /a: VolumeOptions.Subpath", "1.45"}}, tc.version)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.version, err, tc.want)
		}
	}
}

func TestResourceEnv(t *testing.T) {
	task := testTask("t")
	task.Task.Spec.ContainerSpec.Env = []string{"A=b"}
	named := func(v string) swarm.GenericResource {
		return swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: "gpu", Value: v}}
	}
	task.Task.GenericResources = []swarm.GenericResource{named("u1"), named("u2"),
		{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: "ssd", Value: 3}}}
	p, err := makePlan(task)
	if want := []string{"A=b", "DOCKER_RESOURCE_GPU=u1,u2", "DOCKER_RESOURCE_SSD=3"}; err != nil || !slices.Equal(p.Create.Config.Env, want) {
		t.Errorf("%v %v, want %v", p.Create.Config.Env, err, want)
	}
}

func TestPrivilegedTasksNeedPermission(t *testing.T) {
	task := testTask("t")
	task.Task.Spec.ContainerSpec.Labels = map[string]string{"mesh.devices": "/dev/fuse", "mesh.privileged": "true"}
	p, err := makePlan(task)
	if err != nil || !p.Create.HostConfig.Privileged || len(p.Create.HostConfig.Devices) != 1 || p.Create.HostConfig.Devices[0].CgroupPermissions != "rwm" {
		t.Errorf("%+v %v", p.Create.HostConfig, err)
	}
	r := &Runner{}
	if err := r.checkAllowed(t.Context(), p); err == nil || !strings.Contains(err.Error(), "--allow-privileged") {
		t.Errorf("%v", err)
	}
	r.cfg.AllowPrivileged = true
	if err := r.checkAllowed(t.Context(), p); err != nil {
		t.Error(err)
	}
}

func TestGPUsAndNamespacesNeedPermission(t *testing.T) {
	for text, want := range map[string]string{
		"mesh.devices=gpus=all": `"Count":-1,"DeviceIDs":null,"Capabilities":[["gpu"]]`,
		"mesh.devices=gpu=0 gpu=2 driver=nvidia capability=video option=a=b": `{"Driver":"nvidia","Count":0,"DeviceIDs":["0","2"],"Capabilities":[["video"]],"Options":{"a":"b"}}`,
		"mesh.devices=example.com/gpu=0:1":                                   `"Driver":"cdi","Count":0,"DeviceIDs":["example.com/gpu=0:1"]`,
		"mesh.privileged=pid":                                                `"PidMode":"host","Privileged":false`,
		"mesh.privileged=ipc":                                                `"IpcMode":"host"`,
		"mesh.privileged=uts":                                                `"UTSMode":"host"`,
		"mesh.privileged=cgroup":                                             `"CgroupnsMode":"host"`,
		"mesh.privileged=userns":                                             `"UsernsMode":"host"`,
	} {
		task := testTask("t")
		key, value, _ := strings.Cut(text, "=")
		task.Task.Spec.ContainerSpec.Labels = map[string]string{key: value}
		p, err := makePlan(task)
		if got, _ := json.Marshal(p.Create.HostConfig); !strings.Contains(string(got), want) {
			t.Fatalf("%s: got %s, %v, want %s", text, got, err, want)
		}
		if (&Runner{}).checkAllowed(t.Context(), p) == nil {
			t.Errorf("%s runs without the node's consent", text)
		}
	}
}
