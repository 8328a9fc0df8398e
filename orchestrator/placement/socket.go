package placement

import (
	"path"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
)

// socketPaths are the usual paths of the engine's socket and of meshd's.
var socketPaths = []string{"/var/run/docker.sock", "/run/docker.sock", "/var/run/meshd/meshd.sock", "/run/meshd/meshd.sock"}

// IsReadOnlySocket reports whether a mount is a read-only one of the API's socket. The kernel would let requests of any kind pass it.
func IsReadOnlySocket(m mount.Mount) bool {
	return m.Type == mount.TypeBind && m.ReadOnly && slices.Contains(socketPaths, path.Clean(m.Source))
}

// ReadsSocket reports whether a container, which may be nil, has such a mount and is no Viewer, which may do even less.
func ReadsSocket(c *swarm.ContainerSpec) bool {
	return c != nil && !Viewer(c) && slices.ContainsFunc(c.Mounts, IsReadOnlySocket)
}
