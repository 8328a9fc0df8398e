package compose

import (
	"fmt"
	"maps"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/docker/cli/cli/compose/convert"
	dockerloader "github.com/docker/cli/cli/compose/loader"
	"github.com/docker/cli/cli/compose/schema"
	dockertypes "github.com/docker/cli/cli/compose/types"

	"github.com/meshd/meshd/cmd/meshctl/input"
)

// reload loads the text of a stack as Docker's command will.
func (s *composeSource) reload(text []byte) (*dockertypes.Config, error) {
	config, err := dockerloader.ParseYAML(text)
	if err != nil {
		return nil, err
	}
	return dockerloader.Load(dockertypes.ConfigDetails{
		Version: schema.Version(config), WorkingDir: s.dir, Environment: environ(),
		ConfigFiles: []dockertypes.ConfigFile{{Config: config}},
	}, func(o *dockerloader.Options) { o.SkipInterpolation = s.raw })
}

// check finds errors that would otherwise only appear after a part of the stack has been created,
// and settings that Docker's command silently drops.
func (s *composeSource) check(text []byte) error {
	stack, err := s.reload(text)
	if err != nil {
		return err
	}
	if err := checkNames(stack); err != nil {
		return err
	}
	for _, service := range stack.Services {
		if err := checkService(convert.NewNamespace(s.stack), service, stack); err != nil {
			return fmt.Errorf("services.%s%w", service.Name, err)
		}
	}
	for name, network := range stack.Networks {
		for _, pool := range network.Ipam.Config {
			if _, err := netip.ParsePrefix(pool.Subnet); pool.Subnet != "" && err != nil {
				return fmt.Errorf("networks.%s.ipam.config: %w", name, err)
			}
		}
	}
	for name, secret := range stack.Secrets {
		if err := checkObject(dockertypes.FileObjectConfig(secret)); err != nil {
			return fmt.Errorf("secrets.%s.file: %w", name, err)
		}
	}
	for name, config := range stack.Configs {
		if err := checkObject(dockertypes.FileObjectConfig(config)); err != nil {
			return fmt.Errorf("configs.%s.file: %w", name, err)
		}
	}
	return nil
}

// checkNames rejects names with control characters, because Docker's command prints names to the
// terminal before the API can reject them. The Compose formats already restrict the names of
// services.
func checkNames(stack *dockertypes.Config) error {
	names := map[string]string{}
	for key, network := range stack.Networks {
		names["networks."+key+".name"] = network.Name
	}
	for key, volume := range stack.Volumes {
		names["volumes."+key+".name"] = volume.Name
	}
	for key, secret := range stack.Secrets {
		names["secrets."+key+".name"] = secret.Name
	}
	for key, config := range stack.Configs {
		names["configs."+key+".name"] = config.Name
	}
	for _, place := range slices.Sorted(maps.Keys(names)) {
		if strings.ContainsFunc(names[place], unicode.IsControl) {
			return fmt.Errorf("%s: the name %q has a control character", place, names[place])
		}
	}
	return nil
}

// windowsPath matches absolute paths on Windows nodes.
var windowsPath = regexp.MustCompile(`^([A-Za-z]:[\\/]|\\\\)`)

func relativeTarget(target string) error {
	return fmt.Errorf("the path in the container is %q, it must begin with a /", target)
}

// checkService returns an error that continues the path after the service's name.
func checkService(stack convert.Namespace, service dockertypes.ServiceConfig, all *dockertypes.Config) error {
	for i, volume := range service.Volumes {
		if !path.IsAbs(volume.Target) && !windowsPath.MatchString(volume.Target) {
			return fmt.Errorf(".volumes.%d: %w", i, relativeTarget(volume.Target))
		}
	}
	if err := checkEnums(service); err != nil {
		return err
	}
	for i, port := range service.Ports {
		if service.Deploy.EndpointMode == "dnsrr" && !strings.EqualFold(port.Mode, "host") {
			return fmt.Errorf(".ports.%d: with endpoint_mode dnsrr only ports in mode host can be published", i)
		}
	}
	for i, server := range service.DNS {
		if _, err := netip.ParseAddr(server); err != nil {
			return fmt.Errorf(".dns.%d: %w", i, err)
		}
	}
	for i, secret := range service.Secrets {
		if _, ok := all.Secrets[secret.Source]; !ok {
			return fmt.Errorf(".secrets.%d: there is no secret %q below secrets", i, secret.Source)
		}
	}
	for i, config := range service.Configs {
		if _, ok := all.Configs[config.Source]; !ok {
			return fmt.Errorf(".configs.%d: there is no config %q below configs", i, config.Source)
		}
	}
	service.CredentialSpec = dockertypes.CredentialSpecConfig{} // it may refer to a config that does not exist yet
	if _, err := convert.Service(stack, service, all.Networks, all.Volumes, nil, nil); err != nil {
		return fmt.Errorf(": %w", err)
	}
	return nil
}

// enumValue is the value of a key that has a fixed set of values.
type enumValue struct{ key, value string }

// enumValues lists the valid values. Docker's command does not check them.
var enumValues = map[string][]string{
	"mode":           {"ingress", "host"},
	"protocol":       {"tcp", "udp", "sctp"},
	"endpoint_mode":  {"vip", "dnsrr"},
	"failure_action": {"pause", "continue", "rollback"},
	"order":          {"stop-first", "start-first"},
	"condition":      {"none", "on-failure", "any"},
	"propagation":    {"private", "rprivate", "shared", "rshared", "slave", "rslave"},
}

// checkEnums finds values that the API would reject after networks and secrets have been created.
func checkEnums(service dockertypes.ServiceConfig) error {
	all := []enumValue{{".deploy.endpoint_mode", service.Deploy.EndpointMode}}
	for i, port := range service.Ports {
		at := fmt.Sprintf(".ports.%d.", i)
		all = append(all, enumValue{at + "mode", strings.ToLower(port.Mode)}, enumValue{at + "protocol", strings.ToLower(port.Protocol)}) // Docker ignores the case
	}
	for i, volume := range service.Volumes {
		if volume.Bind != nil {
			all = append(all, enumValue{fmt.Sprintf(".volumes.%d.bind.propagation", i), volume.Bind.Propagation})
		}
	}
	for name, update := range map[string]*dockertypes.UpdateConfig{".deploy.update_config.": service.Deploy.UpdateConfig, ".deploy.rollback_config.": service.Deploy.RollbackConfig} {
		if update != nil {
			all = append(all, enumValue{name + "failure_action", update.FailureAction}, enumValue{name + "order", update.Order})
		}
	}
	if policy := service.Deploy.RestartPolicy; policy != nil {
		all = append(all, enumValue{".deploy.restart_policy.condition", policy.Condition})
	}
	for _, w := range all {
		if known := enumValues[w.key[strings.LastIndex(w.key, ".")+1:]]; w.value != "" && !slices.Contains(known, w.value) {
			return fmt.Errorf("%s: %q is not one of %s", w.key, w.value, strings.Join(known, ", "))
		}
	}
	return nil
}

// checkObject checks that the file of a secret or config can be read.
func checkObject(o dockertypes.FileObjectConfig) error {
	if o.External.External || o.Driver != "" {
		return nil
	}
	_, err := input.ReadFile(o.File)
	return err
}
