package specs

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	dockertypes "github.com/docker/cli/cli/compose/types"
)

// The types of compose-go descend from Docker's, so most fields differ only in their package. Copying them by key means that a field
// that a library adds is reported, and not dropped in silence.

// addedKeys lists the keys that Docker's types lack, and that have an effect all the same.
var addedKeys = strings.Fields(`name scale cpus mem_limit mem_reservation pids_limit label_file pre_start
	group_add dns_opt memswap_limit mem_swappiness ports.name ports.host_ip
	volumes.tmpfs.mode volumes.bind.recursive volumes.bind.create_host_path volumes.volume.labels
	networks.enable_ipv4 networks.enable_ipv6 networks.ipam.options
	networks.ipam.config.ip_range networks.ipam.config.gateway networks.ipam.config.aux_addresses
	secrets.content secrets.environment configs.content configs.environment`)

// copyProject fills Config from the project.
func (s *Stack) copyProject() error {
	s.Config = &dockertypes.Config{Version: "3.13", Extras: s.project.Extensions}
	rest := *s.project
	rest.Services = nil
	err := s.copy(reflect.ValueOf(s.Config).Elem(), reflect.ValueOf(rest), Key{})
	for name, written := range s.project.Services {
		service := dockertypes.ServiceConfig{Name: name}
		err = cmp.Or(err, s.copy(reflect.ValueOf(&service).Elem(), reflect.ValueOf(written), Key{Path: "services." + name}))
		for i, v := range written.Volumes { // empty options would count as a change of the mount
			if v.Bind != nil && v.Bind.Propagation+v.Bind.SELinux == "" {
				service.Volumes[i].Bind = nil
			}
		}
		s.Config.Services = append(s.Config.Services, service)
	}
	return cmp.Or(err, s.keepOrigins())
}

// copy sets a value of Docker's types to one of compose-go.
func (s *Stack) copy(to, from reflect.Value, at Key) (err error) {
	if from = reflect.Indirect(from); !from.IsValid() {
		return nil
	}
	if to.Kind() == reflect.Pointer {
		to.Set(reflect.New(to.Type().Elem()))
		to = to.Elem()
	}
	switch other := inFormat3(from.Interface()); {
	case other != nil:
		to.Set(reflect.ValueOf(other).Convert(to.Type()))
	case from.Kind() == reflect.Struct:
		return s.copyFields(to, from, at)
	case from.Kind() == reflect.Slice:
		to.Set(reflect.MakeSlice(to.Type(), from.Len(), from.Len()))
		for i := range from.Len() {
			err = cmp.Or(err, s.copy(to.Index(i), from.Index(i), Key{fmt.Sprint(at.Path, ".", i), at.Short}))
		}
	case from.Kind() == reflect.Map:
		to.Set(reflect.MakeMap(to.Type()))
		for name, value := range from.Seq2() {
			entry := reflect.New(to.Type().Elem()).Elem()
			err = cmp.Or(err, s.copy(entry, value, Key{at.Path + "." + name.String(), at.Short}))
			to.SetMapIndex(name, entry)
		}
	case to.Kind() == reflect.String:
		to.SetString(fmt.Sprint(from))
	case from.Kind() == reflect.String, from.CanInt() && from.Int() < 0 && to.CanUint():
		n, err := strconv.ParseUint(fmt.Sprint(from), 10, 32)
		if err != nil {
			return fmt.Errorf("%s: Swarm does not support %q: it must be a single number", at.Path, fmt.Sprint(from))
		}
		to.SetUint(n)
	default:
		to.Set(from.Convert(to.Type()))
	}
	return err
}

func (s *Stack) copyFields(to, from reflect.Value, at Key) (err error) {
	targets := map[string]reflect.Value{}
	for field, value := range to.Fields() {
		targets[keyOf(field)] = value
	}
	for name, value := range writtenKeys(from) {
		key := Key{strings.TrimPrefix(at.Path+"."+name, "."), strings.TrimPrefix(at.Short+"."+name, ".")}
		if target, found := targets[name]; found {
			err = cmp.Or(err, s.copy(target, value, key))
		} else if !slices.Contains(addedKeys, key.Short) && at.Short != "build" { // a build judges its own keys
			s.Ignored = append(s.Ignored, key)
		}
	}
	return err
}

// inFormat3 returns the form that a value has in format 3.x, or nil if it has the same.
func inFormat3(value any) any {
	switch v := value.(type) {
	case types.External:
		return dockertypes.External{External: bool(v)}
	case types.DependsOnConfig:
		return sorted(v)
	case types.EnvFile:
		return v.Path
	case types.DeviceMapping:
		return v.Source + ":" + v.Target + ":" + cmp.Or(v.Permissions, "rwm")
	case types.HostsList:
		hosts := slices.Sorted(slices.Values(v.AsList("="))) // another order would replace the tasks
		for i := range hosts {
			hosts[i] = strings.Replace(hosts[i], "=", ":", 1)
		}
		return hosts
	}
	return nil
}

func keyOf(field reflect.StructField) string {
	key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return key
}

// writtenKeys yields the fields of a struct that are not empty, by key.
func writtenKeys(v reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		for _, field := range reflect.VisibleFields(v.Type()) {
			key, value := keyOf(field), v.FieldByIndex(field.Index)
			empty := value.IsZero() || (value.Kind() == reflect.Map || value.Kind() == reflect.Slice) && value.Len() == 0
			if key != "" && key != "-" && !empty && !yield(key, value) {
				return
			}
		}
	}
}
