package specs

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/distribution/reference"
	dockertypes "github.com/docker/cli/cli/compose/types"
	"github.com/docker/cli/opts"
	"github.com/moby/moby/api/types/container"
)

// checkNames rejects names with control characters. The Compose formats already restrict the names of services.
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
func checkService(service dockertypes.ServiceConfig) error {
	if service.Image == "" {
		return errors.New(": no image specified")
	}
	if _, err := reference.ParseAnyReference(service.Image); err != nil {
		return fmt.Errorf(".image: %w", err)
	}
	restart, err := opts.ParseRestartPolicy(service.Restart)
	if err := cmp.Or(err, container.ValidateRestartPolicy(container.RestartPolicy{Name: restart.Name})); err != nil {
		return fmt.Errorf(".restart: %w", err)
	}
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
