package spec

import (
	"encoding/json"
	"net/http"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/limits"
)

// count is the number of elements in a field of a request, and the maximum.
type count struct {
	field           string
	number, maximum int
}

func checkCounts(all ...count) error {
	for _, c := range all {
		if c.number > c.maximum {
			return fault.Invalid("%s: there are %d, at most %d are allowed", c.field, c.number, c.maximum)
		}
	}
	return nil
}

// CheckLabels checks the size of an object's labels or options. field is the name of the field for the error.
func CheckLabels(field string, labels map[string]string) error {
	if size := sizeOfMap(labels); size > limits.Labels {
		return fault.Invalid("%s take %d bytes, at most %d are allowed", field, size, limits.Labels)
	}
	return nil
}

func sizeOfMap(m map[string]string) (size int) {
	for k, v := range m {
		size += len(k) + len(v)
	}
	return size
}

// CheckObjectCount returns an error if the swarm already has the maximum number of objects of a kind.
func CheckObjectCount(kind string, number, maximum int) error {
	if number >= maximum {
		return fault.New(http.StatusConflict, "the swarm has %d %ss, at most %d are allowed; remove some", number, kind, maximum)
	}
	return nil
}

// validateServiceSizes checks the sizes of a spec's fields. It runs first, because the other checks read every element.
func validateServiceSizes(s *swarm.ServiceSpec) error {
	if err := CheckLabels("Labels", s.Labels); err != nil {
		return err
	}
	if s.EndpointSpec != nil {
		if err := checkCounts(count{"EndpointSpec: Ports", len(s.EndpointSpec.Ports), limits.Ports}); err != nil {
			return err
		}
	}
	t := &s.TaskTemplate
	if err := checkCounts(count{"Networks", len(t.Networks), limits.ServiceNetworks}); err != nil {
		return err
	}
	for _, n := range t.Networks {
		if err := checkCounts(count{"Networks: " + n.Target + ": Aliases", len(n.Aliases), limits.Aliases}); err != nil {
			return err
		}
	}
	if p := t.Placement; p != nil {
		if err := checkCounts(count{"Placement: Constraints", len(p.Constraints), limits.Constraints},
			count{"Placement: Preferences", len(p.Preferences), limits.Preferences}); err != nil {
			return err
		}
	}
	if err := validateArguments(t.ContainerSpec); err != nil {
		return err
	}
	encoded, err := json.Marshal(t)
	if err != nil {
		return fault.Invalid("TaskTemplate: %v", err)
	}
	if len(encoded) > limits.Template {
		return fault.Invalid("TaskTemplate takes %d bytes, at most %d are allowed; put large values into configs", len(encoded), limits.Template)
	}
	return nil
}

// placementSize returns the number of bytes in the texts of a placement.
func placementSize(p *swarm.Placement) int {
	size := 0
	for _, c := range p.Constraints {
		size += len(c)
	}
	for _, f := range p.Platforms {
		size += len(f.OS) + len(f.Architecture)
	}
	for _, f := range p.Preferences {
		if f.Spread != nil {
			size += len(f.Spread.SpreadDescriptor)
		}
	}
	return size
}

// checkPlacementSize limits the placement, which the scheduler compares with every node.
func checkPlacementSize(size int) error {
	if size > limits.PlacementText {
		return fault.Invalid("Placement takes %d bytes, at most %d are allowed", size, limits.PlacementText)
	}
	return nil
}

func validateArguments(c *swarm.ContainerSpec) error {
	if c == nil {
		return nil
	}
	if n := len(c.Mounts) + len(c.Secrets) + len(c.Configs); n > limits.Mounts {
		return checkCounts(count{"ContainerSpec: Mounts, Secrets and Configs", n, limits.Mounts})
	}
	for field, all := range map[string][]string{"Env": c.Env, "Args": c.Args, "Command": c.Command} {
		for _, a := range all {
			if len(a) > limits.Argument {
				return fault.Invalid("ContainerSpec: %s: a value takes %d bytes, Linux allows %d; put it into a config", field, len(a), limits.Argument)
			}
		}
	}
	return nil
}

// validateNetworkSizes checks the sizes of a request's fields.
func validateNetworkSizes(r network.CreateRequest) error {
	if err := CheckLabels("Labels", r.Labels); err != nil {
		return err
	}
	if err := CheckLabels("Options", r.Options); err != nil || r.IPAM == nil {
		return err
	}
	if err := CheckLabels("IPAM: Options", r.IPAM.Options); err != nil {
		return err
	}
	aux := 0
	for _, c := range r.IPAM.Config {
		aux += len(c.AuxAddress)
	}
	return checkCounts(count{"IPAM: subnets", len(r.IPAM.Config), limits.Subnets}, count{"IPAM: auxiliary addresses", aux, limits.AuxAddresses})
}
