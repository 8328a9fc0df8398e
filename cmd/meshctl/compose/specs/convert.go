package specs

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/compose/convert"
	dockertypes "github.com/docker/cli/cli/compose/types"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/orchestrator/label"
)

// conversion is one call of Convert.
type conversion struct {
	*Stack
	namespace convert.Namespace
	read      func(path string) ([]byte, error)
	// objects maps the keys of secrets and configs to their names.
	objects map[stacks.Object]stacks.Object
	out     stacks.Specs
}

// Convert returns the specs of the stack under a name, and completes Ignored. read returns a file that the stack refers to. An error
// begins with the path of a key.
func (s *Stack) Convert(name string, read func(path string) ([]byte, error)) (stacks.Specs, error) {
	c := conversion{Stack: s, namespace: convert.NewNamespace(name), read: read, objects: map[stacks.Object]stacks.Object{}}
	c.out = stacks.Specs{
		Name: name, Services: map[string]*stacks.Service{}, Networks: map[string]stacks.Network{}, Objects: map[stacks.Object]swarm.SecretSpec{},
	}
	err := cmp.Or(checkNames(s.Config), s.addOrder())
	for key, v := range s.Config.Volumes {
		v.Name = c.nameOf(key, v.Name, v.External)
		s.Config.Volumes[key] = v
	}
	for key, n := range s.Config.Networks {
		n.Name = c.nameOf(key, n.Name, n.External)
		s.Config.Networks[key] = n
	}
	for key, o := range s.Config.Secrets {
		err = cmp.Or(err, c.addObject(true, key, dockertypes.FileObjectConfig(o), types.FileObjectConfig(s.project.Secrets[key])))
	}
	for key, o := range s.Config.Configs {
		err = cmp.Or(err, c.addObject(false, key, dockertypes.FileObjectConfig(o), types.FileObjectConfig(s.project.Configs[key])))
	}
	for _, key := range sorted(s.Services) {
		if failure := c.addService(key); failure != nil {
			err = cmp.Or(err, fmt.Errorf("services.%s%w", key, failure))
		}
		for network := range s.Services[key].Networks {
			err = cmp.Or(err, c.addNetwork(network))
		}
	}
	return c.out, cmp.Or(err, c.refuseRestrictions())
}

// restrictions has the keys that confine a container and that Swarm cannot apply, with what to do instead.
var restrictions = map[string]string{
	"cgroup_parent": "use deploy.resources.limits",
	"cpu_quota":     "use cpus",
	"runtime":       "make it the default runtime of some nodes, and use a constraint",
	"storage_opt":   "set the option in the engines of the nodes",
	"umask":         "set it in the entrypoint",
}

// refuseRestrictions returns an error if an ignored key would have confined a container.
func (c *conversion) refuseRestrictions() error {
	for _, key := range slices.SortedFunc(slices.Values(c.Ignored), func(a, b Key) int { return cmp.Compare(a.Path, b.Path) }) {
		service := strings.TrimSuffix(strings.TrimPrefix(key.Path, "services."), "."+key.Short)
		sandboxed := !slices.Contains([]string{"runc", "nvidia"}, c.project.Services[service].Runtime)
		if advice, found := restrictions[key.Short]; found && (key.Short != "runtime" || sandboxed) {
			return fmt.Errorf("%s: a stack cannot apply this restriction: %s", key.Path, advice)
		}
	}
	return nil
}

// applyNetworkMode takes the networks from a service with the mode none. It refuses the network of another container, which is often a VPN.
func (c *conversion) applyNetworkMode(s *Service) error {
	const none = "mode-none"
	switch {
	case strings.Contains(s.NetworkMode, ":"):
		return fmt.Errorf(".network_mode: tasks cannot share the network of %q: run both programs in one container", s.NetworkMode)
	case s.NetworkMode != network.NetworkNone:
		return nil
	case len(s.Networks) > 0:
		return errors.New(".network_mode: a service with the mode none cannot have networks")
	}
	if c.Config.Networks == nil {
		c.Config.Networks = map[string]dockertypes.NetworkConfig{}
	}
	c.Config.Networks[none] = dockertypes.NetworkConfig{Name: network.NetworkNone, External: dockertypes.External{External: true}}
	s.NetworkMode, s.Networks = "", map[string]*dockertypes.ServiceNetworkConfig{none: nil}
	return nil
}

// nameOf returns the name in the cluster of an object of the file.
func (c *conversion) nameOf(key, name string, external dockertypes.External) string {
	if external.External {
		return cmp.Or(name, key)
	}
	return cmp.Or(name, c.namespace.Scope(key))
}

// addService converts a service. An error continues the path after its name.
func (c *conversion) addService(key string) error {
	s := c.Services[key]
	if s.Built {
		s.Image = cmp.Or(s.Image, DefaultImage(c.out.Name, key))
	}
	if err := c.applyNetworkMode(s); err != nil {
		return err
	}
	if len(s.Networks) == 0 {
		s.Networks = map[string]*dockertypes.ServiceNetworkConfig{"default": nil}
	}
	c.ignoreUnsupported(key)
	refs, err := c.references(s)
	if err := cmp.Or(checkService(*s.ServiceConfig), err); err != nil {
		return err
	}
	spec, err := convert.Service(c.namespace, *s.ServiceConfig, c.Config.Networks, c.Config.Volumes, refs.Secrets, refs.Configs)
	if err != nil {
		return fmt.Errorf(": %w", err)
	}
	c.out.Services[key] = &stacks.Service{ServiceSpec: spec, BoundOnHost: s.boundOnHost}
	return c.complete(key, &c.out.Services[key].ServiceSpec)
}

// ignoreUnsupported records the keys of a service that format 3.x has, and that have no effect.
func (c *conversion) ignoreUnsupported(name string) {
	s := c.Services[name]
	for key := range writtenKeys(reflect.ValueOf(*s.ServiceConfig)) {
		switch {
		case key == "build", key == "security_opt":
		case key == "restart" && s.Restart != types.RestartPolicyNo && s.Deploy.RestartPolicy == nil:
		case slices.Contains(dockertypes.UnsupportedProperties, key):
			c.ignore(name, key)
		}
	}
	for _, on := range s.Networks { // replicas cannot share an address
		if on != nil && on.Ipv4Address != "" {
			c.ignore(name, "networks.ipv4_address")
		}
		if on != nil && on.Ipv6Address != "" {
			c.ignore(name, "networks.ipv6_address")
		}
	}
}

func (c *conversion) addNetwork(key string) error {
	n, more := c.Config.Networks[key], c.project.Networks[key]
	o := client.NetworkCreateOptions{
		Driver: cmp.Or(n.Driver, "overlay"), Options: n.DriverOpts, Labels: convert.AddStackLabel(c.namespace, n.Labels),
		Internal: n.Internal, Attachable: n.Attachable, EnableIPv4: more.EnableIPv4, EnableIPv6: more.EnableIPv6,
	}
	if n.Labels[label.EngineNetwork] != "" {
		o.Scope = "swarm"
	}
	if n.Ipam.Driver != "" || len(n.Ipam.Config)+len(more.Ipam.Options) > 0 {
		o.IPAM = &network.IPAM{Driver: n.Ipam.Driver, Options: more.Ipam.Options}
	}
	for i, subnet := range n.Ipam.Config {
		written := &types.IPAMPool{Subnet: subnet.Subnet}
		if len(more.Ipam.Config) > 0 {
			written = more.Ipam.Config[i]
		}
		pool, err := parsePool(written)
		if err != nil {
			return fmt.Errorf("networks.%s.ipam.config: %w", key, err)
		}
		o.IPAM.Config = append(o.IPAM.Config, pool)
	}
	c.out.Networks[key] = stacks.Network{NetworkCreateOptions: o, Name: c.nameOf(key, n.Name, n.External), External: n.External.External}
	return nil
}

func parsePool(written *types.IPAMPool) (pool network.IPAMConfig, err error) {
	err = errors.Join(pool.Subnet.UnmarshalText([]byte(written.Subnet)), pool.IPRange.UnmarshalText([]byte(written.IPRange)),
		pool.Gateway.UnmarshalText([]byte(written.Gateway)))
	pool.AuxAddress = map[string]netip.Addr{}
	for name, text := range written.AuxiliaryAddresses {
		addr, failure := netip.ParseAddr(text)
		pool.AuxAddress[name], err = addr, errors.Join(err, failure)
	}
	return pool, err
}

// Pin replaces the images of services and their pre-start steps that are in refs, which has references with digests by name and tag.
func Pin(stack stacks.Specs, refs map[string]string) {
	for _, s := range stack.Services {
		c := s.TaskTemplate.ContainerSpec
		if name, _ := images.Tagged(c.Image); refs[name] != "" {
			c.Image, s.Labels[convert.LabelImage] = refs[name], refs[name]
		}
		pinHooks(s.Labels, refs)
	}
}
