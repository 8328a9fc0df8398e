package volumes

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Values of label.Volume.
const (
	// Pinned lets tasks run only on the node with their volumes.
	Pinned = "pinned"
	// Anywhere lets them start with empty volumes if that node cannot take them.
	Anywhere = "anywhere"
	// Shared lets a new task start while the old one has the same volumes. It is only for services.
	Shared = "shared"
)

// CheckServiceLabel returns an error if a label for the volumes of a service is invalid.
func CheckServiceLabel(labels map[string]string) error {
	if err := new(Settings).read(labels); err != nil {
		return err
	}
	if value, found := labels[label.Volume]; found && value != Pinned && value != Anywhere && value != Shared {
		return invalid(label.Volume, value, Pinned+", "+Anywhere+" or "+Shared)
	}
	return nil
}

// CheckSwarmLabel returns an error if a label for the volumes of the swarm is invalid.
func CheckSwarmLabel(labels map[string]string) error {
	if err := new(Settings).read(labels); err != nil {
		return err
	}
	if value, found := labels[label.Volume]; found && value != Pinned && value != Anywhere {
		return invalid(label.Volume, value, Pinned+" or "+Anywhere)
	}
	return nil
}

func invalid(name, value, valid string) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("label %s: invalid value %q, must be %s", name, value, valid))
}

// clusterPins reports whether tasks run only on the node with their volumes, unless their service says otherwise. c may be nil.
func clusterPins(c *store.Cluster) bool {
	if c == nil {
		return false
	}
	value := c.Spec.Labels[label.Volume]
	return value == Pinned || value == "" && c.PinsVolumes
}

// requiresHome reports whether the tasks of a service run only on the node with their volumes.
func requiresHome(v *store.View, s *store.Service) bool {
	return Pins(v, s) && (!loose(s) || s.Spec.Labels[label.Volume] == Pinned && !global(s))
}

// HasPinnedData reports whether a service has volumes with data that keep it on a node. Those that only hold it there are empty.
func HasPinnedData(v *store.View, s *store.Service) bool {
	return Has(s) && bound(v, s) && slices.ContainsFunc(OwnedBy(s, &s.Active().TaskTemplate), func(m mount.Mount) bool {
		return !slices.Contains([]string{anchorTarget, label.AnchorTarget, label.TogetherTarget}, m.Target)
	})
}

// Pins reports whether the labels of a service and of the swarm let volumes keep its tasks on their nodes.
func Pins(v *store.View, s *store.Service) bool {
	value := s.Spec.Labels[label.Volume]
	project := label.InProject(s.Spec.TaskTemplate.ContainerSpec) && v.Cluster() != nil && v.Cluster().Spec.Labels[label.Volume] == ""
	return value == Pinned || value != Anywhere && (project || clusterPins(v.Cluster()))
}
