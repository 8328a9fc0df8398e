package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
)

// movedKeys maps keys that the Compose Specification has at the service itself to their path
// below deploy in version 3.x.
var movedKeys = map[string][]string{
	"scale":           {"replicas"},
	"cpus":            {"resources", "limits", "cpus"},
	"mem_limit":       {"resources", "limits", "memory"},
	"pids_limit":      {"resources", "limits", "pids"},
	"mem_reservation": {"resources", "reservations", "memory"},
}

// convert converts the configuration to version 3.x.
func (r *stackConfig) convert(p *types.Project) error {
	if err := r.source.checkHookLines(); err != nil {
		return err
	}
	for name, service := range services(r.config) {
		if err := r.convertOrder(p.Services[name], service); err != nil {
			return err
		}
		if err := convertService(name, service); err != nil {
			return err
		}
		if err := r.addService(p.Services[name]); err != nil {
			return err
		}
		for _, key := range additionKeys {
			delete(service, key)
		}
	}
	for name, n := range p.Networks {
		if err := r.addNetwork(name, n); err != nil {
			return err
		}
	}
	for name, s := range p.Secrets {
		if err := r.useMemoryFile("secrets", name, types.FileObjectConfig(s)); err != nil {
			return err
		}
	}
	for name, c := range p.Configs {
		if err := r.useMemoryFile("configs", name, types.FileObjectConfig(c)); err != nil {
			return err
		}
	}
	return nil
}

func convertService(name string, service map[string]any) error {
	for key, path := range movedKeys {
		if value, ok := service[key]; ok {
			delete(service, key)
			deploy := child(service, "deploy")
			for _, step := range path[:len(path)-1] {
				deploy = child(deploy, step)
			}
			if _, said := deploy[path[len(path)-1]]; !said {
				deploy[path[len(path)-1]] = value
			}
		}
	}
	for _, kind := range []string{"limits", "reservations"} {
		if some := mapAt(service, "deploy", "resources", kind); some["cpus"] != nil {
			some["cpus"] = fmt.Sprint(some["cpus"])
		}
	}
	delete(service, "label_file") // compose-go has already converted it to labels
	if needs, ok := service["depends_on"].(map[string]any); ok {
		service["depends_on"] = sortedKeys(needs)
	}
	shortenDevices(service)
	for _, key := range []string{"secrets", "configs"} {
		if err := eachMap(service[key], func(ref map[string]any) error { return parseNumber(ref, "mode", 8) }); err != nil {
			return errUnsupported(name, key+".mode", err)
		}
	}
	if err := eachMap(service["ports"], func(port map[string]any) error { return parseNumber(port, "published", 10) }); err != nil {
		return errUnsupported(name, "ports.published", err)
	}
	removeDetails(service)
	return eachMap(service["volumes"], func(v map[string]any) error {
		bind := mapAt(v, "bind")
		delete(bind, "create_host_path") // default of compose-go; with Swarm, the directory has to exist
		if len(bind) == 0 {
			delete(v, "bind")
		}
		tmpfs := mapAt(v, "tmpfs")
		if size, ok := tmpfs["size"].(string); ok {
			bytes, err := units.RAMInBytes(size)
			tmpfs["size"] = bytes
			return err
		}
		return nil
	})
}

// shortenDevices converts devices to SOURCE:TARGET:PERMISSIONS, the only form in version 3.x.
func shortenDevices(service map[string]any) {
	devices, _ := service["devices"].([]any)
	for i, device := range devices {
		if m, ok := device.(map[string]any); ok {
			devices[i] = fmt.Sprintf("%v:%v:%v", m["source"], m["target"], cmp.Or[any](m["permissions"], "rwm"))
		}
	}
}

// mapAt returns the mapping at a path, or nil if there is none.
func mapAt(m map[string]any, path ...string) map[string]any {
	for _, key := range path {
		m, _ = m[key].(map[string]any)
	}
	return m
}

// child returns the mapping at a key, and creates it if necessary.
func child(parent map[string]any, key string) map[string]any {
	if it, ok := parent[key].(map[string]any); ok {
		return it
	}
	it := map[string]any{}
	parent[key] = it
	return it
}

func sortedKeys(m map[string]any) []any {
	keys := slices.Sorted(maps.Keys(m))
	out := make([]any, len(keys))
	for i := range keys {
		out[i] = keys[i]
	}
	return out
}

func eachMap(list any, do func(map[string]any) error) error {
	all, _ := list.([]any)
	for _, one := range all {
		if m, ok := one.(map[string]any); ok {
			if err := do(m); err != nil {
				return err
			}
		}
	}
	return nil
}

// parseNumber replaces a string, as written by compose-go, with a number.
func parseNumber(m map[string]any, key string, base int) error {
	text, ok := m[key].(string)
	if !ok {
		return nil
	}
	n, err := strconv.ParseUint(text, base, 32)
	if err != nil {
		return fmt.Errorf("%q: it must be a single number", text)
	}
	m[key] = int(n)
	return nil
}

func (r *stackConfig) addNetwork(key string, n types.NetworkConfig) error {
	pools := make([]network.IPAMConfig, len(n.Ipam.Config))
	for i, pool := range n.Ipam.Config {
		errs := make([]error, 3, 3+len(pool.AuxiliaryAddresses))
		pools[i].Subnet, errs[0] = parseOptional(pool.Subnet, netip.ParsePrefix)
		pools[i].IPRange, errs[1] = parseOptional(pool.IPRange, netip.ParsePrefix)
		pools[i].Gateway, errs[2] = parseOptional(pool.Gateway, netip.ParseAddr)
		for name, text := range pool.AuxiliaryAddresses {
			a, err := netip.ParseAddr(text)
			errs = append(errs, err)
			if pools[i].AuxAddress == nil {
				pools[i].AuxAddress = map[string]netip.Addr{}
			}
			pools[i].AuxAddress[name] = a
		}
		if err := errors.Join(errs...); err != nil {
			return fmt.Errorf("networks.%s.ipam: %w", key, err)
		}
	}
	config := mapAt(r.config, "networks", key)
	delete(config, "enable_ipv6")
	delete(config, "enable_ipv4")
	_ = eachMap(mapAt(config, "ipam")["config"], func(pool map[string]any) error { // the function returns no error
		delete(pool, "ip_range")
		delete(pool, "gateway")
		delete(pool, "aux_addresses")
		return nil
	})
	delete(mapAt(config, "ipam"), "options")
	name := key
	if n.Name != "" {
		name = n.Name
	}
	r.additions.networks[name] = func(o *client.NetworkCreateOptions) {
		o.EnableIPv4, o.EnableIPv6 = n.EnableIPv4, n.EnableIPv6
		if len(pools)+len(n.Ipam.Options) > 0 {
			o.IPAM = &network.IPAM{Driver: n.Ipam.Driver, Options: n.Ipam.Options, Config: pools}
		}
	}
	return nil
}

// parseOptional parses text unless it is empty.
func parseOptional[T any](text string, parse func(string) (T, error)) (value T, err error) {
	if text == "" {
		return value, nil
	}
	return parse(text)
}
