package placement

import (
	"fmt"
	"path"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// Viewer reports whether a container, which may be nil, may only read from the API.
func Viewer(c *swarm.ContainerSpec) bool { return c != nil && c.Labels[label.API] != "" }

// checkViewer returns an error if label.API is invalid, or if the container could get around it.
func (p Power) checkViewer(c *swarm.ContainerSpec) error {
	switch role, found := c.Labels[label.API]; {
	case !found:
		return nil
	case role != "viewer": // an empty value may be a variable that was not set
		return fmt.Errorf("container label %s: the only role for tasks is viewer, not %.40q", label.API, role)
	case p.EngineSocket:
		return bypass(label.EngineSocket)
	case p.Privileged || len(p.Namespaces) > 0:
		return bypass(label.Privileged)
	}
	resolve := func(name string) string {
		if name = path.Clean(name); strings.HasPrefix(name+"/", "/var/run/") {
			return strings.TrimPrefix(name, "/var")
		}
		return name
	}
	return CheckViewerMounts(c.Mounts, resolve, "/run/meshd/meshd.sock", "/run/containerd/containerd.sock")
}

// CheckViewerMounts returns an error if a mount has one of these paths of the node. resolve returns the canonical form of a path.
func CheckViewerMounts(mounts []mount.Mount, resolve func(string) string, paths ...string) error {
	for _, m := range mounts {
		source := m.Source // the name of a volume matches no path
		if o := m.VolumeOptions; o != nil && o.DriverConfig != nil {
			source = o.DriverConfig.Options["device"]
		}
		for _, p := range paths {
			if path.IsAbs(source) && strings.HasPrefix(resolve(p)+"/", strings.TrimSuffix(resolve(source), "/")+"/") {
				return bypass("the mount of " + source)
			}
		}
	}
	return nil
}

func bypass(cause string) error {
	return fmt.Errorf("container label %s limits only a mount of /var/run/docker.sock, and %s gives the task full access: remove one of them", label.API, cause)
}
