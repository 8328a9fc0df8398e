package taskfiles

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
	"github.com/meshd/meshd/orchestrator/agent/runner/containerspec"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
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
	p, err := containerspec.For(t)
	files, ferr := filesOf(t)
	out, jerr := json.Marshal(p)
	return fmt.Sprintf("%s %v %+v %v %v", out, err, files, ferr, jerr)
}

// bases returns two tasks that together show the effect of all fields: one on no cluster
// network, and one on a cluster network.
func bases() []agent.Task {
	alone := runnertest.Task("t")
	runnertest.Give(&alone, "secret", "key", "sesame")
	runnertest.Give(&alone, "config", "conf", "text")
	spec := alone.Task.Spec.ContainerSpec
	spec.Privileges = &swarm.Privileges{Seccomp: &swarm.SeccompOpts{Mode: swarm.SeccompModeCustom}}
	spec.Hosts, spec.Ulimits = []string{"10.1.1.1 db"}, []*container.Ulimit{{Name: "nofile"}}
	alone.Task.Spec.Resources = &swarm.ResourceRequirements{Limits: &swarm.Limit{MemoryBytes: 64 << 20}}
	ov := runnertest.Network("o", "ov", 4097, "10.0.1.0/24", false)
	attached := runnertest.MeshTask("t", map[string]protocol.Network{"10.0.1.9/24": ov}, "10.0.1.9/24")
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
