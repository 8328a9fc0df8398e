// Package volumes decides which data belongs to the replicas of a service.
//
// This package is internal to meshd. Other modules should not import it.
package volumes

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// Shared is the value of label.Volume for data that is made for several writers.
const Shared = "shared"

// CheckLabel returns an error if label.Volume of a service has an invalid value.
func CheckLabel(labels map[string]string) error {
	if value, found := labels[label.Volume]; found && value != Shared {
		return fmt.Errorf("label %s: invalid value %q, must be %s", label.Volume, value, Shared)
	}
	return nil
}

// Writable returns the named volumes and the paths of the node that tasks write to. Their sources may be templates.
func Writable(template *swarm.TaskSpec) []mount.Mount {
	if template.ContainerSpec == nil {
		return nil
	}
	var out []mount.Mount
	for _, m := range template.ContainerSpec.Mounts {
		if (m.Type == mount.TypeVolume || m.Type == mount.TypeBind) && m.Source != "" && !m.ReadOnly {
			out = append(out, m)
		}
	}
	return out
}

// Exclusive returns the writable mounts that only one task may use at a time. Those are all of them if the service has one replica, or one
// on each node. Several replicas share their mounts on purpose, except for those with the slot in their name.
func Exclusive(s *swarm.ServiceSpec) []mount.Mount {
	if s.Labels[label.Volume] == Shared || s.Mode.ReplicatedJob != nil || s.Mode.GlobalJob != nil {
		return nil
	}
	return slices.DeleteFunc(Writable(&s.TaskTemplate), func(m mount.Mount) bool { return !single(s.Mode) && s.Mode.Global == nil && !perSlot(m) })
}

// LocalDriver reports whether a mount is a volume of the engine's own driver.
func LocalDriver(m mount.Mount) bool {
	o := m.VolumeOptions
	return m.Type == mount.TypeVolume && (o == nil || o.DriverConfig == nil || o.DriverConfig.Name == "" || o.DriverConfig.Name == "local")
}

// single reports whether a service has one replica at most.
func single(m swarm.ServiceMode) bool {
	r := m.Replicated
	return r != nil && (r.Replicas == nil || *r.Replicas <= 1)
}

// perSlot reports whether the source of a mount is a template that uses the task's slot.
func perSlot(m mount.Mount) bool {
	_, template, _ := strings.Cut(m.Source, "{{")
	return strings.Contains(template, ".Slot")
}
