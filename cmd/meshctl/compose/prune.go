package compose

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	dockertypes "github.com/docker/cli/cli/compose/types"
	"github.com/docker/cli/opts"
	"github.com/moby/moby/api/types/container"
)

// prune removes keys from a configuration that Docker's types for version 3.x do not have. It
// records them as ignored.
func (r *stackConfig) prune(config map[string]any) {
	r.pruneStruct(config, reflect.TypeFor[dockertypes.Config](), "", "")
}

// extensionKeys lists the paths where version 3.x supports extensions (x-*).
var extensionKeys = []string{"", "services", "networks", "volumes", "secrets", "configs"}

// pruneStruct prunes a mapping. at is the prefix of the full paths of its keys, and path lacks names and indexes.
func (r *stackConfig) pruneStruct(values map[string]any, t reflect.Type, path, at string) {
	fields := map[string]reflect.Type{}
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		fields[name] = field.Type
	}
	for key, value := range values {
		field, known := fields[key]
		switch {
		case value == nil:
			delete(values, key) // compose-go adds null for missing keys
		case key == "build": // reported as a whole
		case known:
			r.pruneValue(value, field, join(path, key), at+key+".")
		case !strings.HasPrefix(key, "x-"):
			r.ignoreAt(at+key, join(path, key))
			delete(values, key)
		case !slices.Contains(extensionKeys, path):
			delete(values, key)
		}
	}
}

// pruneValue prunes the structs in lists and maps.
func (r *stackConfig) pruneValue(value any, t reflect.Type, path, at string) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch v := value.(type) {
	case map[string]any:
		switch {
		case t.Kind() == reflect.Struct:
			r.pruneStruct(v, t, path, at)
		case t.Kind() == reflect.Map || t == reflect.TypeFor[dockertypes.Services]():
			for name, one := range v {
				r.pruneValue(one, t.Elem(), path, at+name+".")
			}
		}
	case []any:
		if t.Kind() == reflect.Slice {
			for i, one := range v {
				r.pruneValue(one, t.Elem(), path, fmt.Sprint(at, i, "."))
			}
		}
	}
}

// join returns the path of a key as shown to users, without "services".
func join(path, key string) string {
	if path == "" || path == "services" {
		return key
	}
	return path + "." + key
}

// pruneForSwarm removes the keys that Docker's command would ignore, and records those that have
// no effect in Swarm.
func (r *stackConfig) pruneForSwarm() error {
	if err := r.moveDependencies(); err != nil {
		return err
	}
	for name, service := range services(r.config) {
		if err := moveRestart(service); err != nil {
			return fmt.Errorf("services.%s.restart: %w", name, err)
		}
		for _, key := range handledKeys {
			delete(service, key)
		}
		for _, key := range dockertypes.UnsupportedProperties {
			if _, ok := service[key]; ok {
				delete(service, key)
				r.ignore(name, key)
			}
		}
		for _, key := range fixedAddresses {
			for _, network := range networksWith(service, key) {
				delete(network, key)
				r.ignore(name, "networks."+key)
			}
		}
	}
	return nil
}

// moveRestart converts restart to deploy.restart_policy, as Docker's command does. That cannot
// express "no".
func moveRestart(service map[string]any) error {
	restart, _ := service["restart"].(string)
	policy, err := opts.ParseRestartPolicy(restart)
	if err == nil {
		err = container.ValidateRestartPolicy(container.RestartPolicy{Name: policy.Name, MaximumRetryCount: min(policy.MaximumRetryCount, 0)})
	}
	if err != nil || policy.IsNone() || mapAt(service, "deploy", "restart_policy") != nil {
		return err
	}
	moved := child(child(service, "deploy"), "restart_policy")
	if moved["condition"] = "any"; policy.IsOnFailure() {
		moved["condition"] = "on-failure"
	}
	if policy.MaximumRetryCount > 0 {
		moved["max_attempts"] = policy.MaximumRetryCount
	}
	delete(service, "restart")
	return nil
}

// fixedAddresses lists network keys that Docker's loader accepts but silently drops, because
// replicas cannot share an address.
var fixedAddresses = []string{"ipv4_address", "ipv6_address"}

// networksWith returns the networks of a service that have a key.
func networksWith(service map[string]any, key string) (found []map[string]any) {
	for name := range mapAt(service, "networks") {
		network := mapAt(service, "networks", name)
		if _, has := network[key]; has {
			found = append(found, network)
		}
	}
	return found
}
