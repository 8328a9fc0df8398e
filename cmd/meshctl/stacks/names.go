package stacks

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// ServiceName returns the name that a service of a Compose project has in the cluster. That has to be a DNS label, so a dot becomes two
// dashes, and a long name ends with a hash. It must never change.
func ServiceName(project, service string) string {
	const maxLength, hashLength = 63, len("-01234567")
	name := project + "_" + strings.ReplaceAll(service, ".", "--")
	if len(name) <= maxLength {
		return name
	}
	return fmt.Sprintf("%s-%.4x", name[:maxLength-hashLength], sha256.Sum256([]byte(name)))
}

// ShortName returns the name that a service has in its stack file or project.
func ShortName(stack string, spec swarm.ServiceSpec) string {
	if c := spec.TaskTemplate.ContainerSpec; label.InProject(c) && ServiceName(stack, c.Labels[label.Compose]) == spec.Name {
		return c.Labels[label.Compose]
	}
	return strings.TrimPrefix(spec.Name, stack+"_")
}
