package containerspec

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/placement"
)

// Programs such as Traefik, Prometheus and Portainer mount the engine's socket to use the swarm's
// API. The engine beside meshd is not in swarm mode, so tasks get meshd's socket instead, which also
// serves the engine's API.

// enginePaths are the usual paths of the engine's socket.
var enginePaths = []string{"/var/run/docker.sock", "/run/docker.sock"}

// ReplaceEngineSocket replaces the engine's socket in a task's mounts with meshd's at the path api, unless that is empty or the task
// requests the engine's own.
func ReplaceEngineSocket(t agent.Task, h *container.HostConfig, engine, api string) error {
	if api == "" || !slices.ContainsFunc(h.Mounts, isEngineSocket) {
		return nil
	}
	power, err := placement.PowerOf(t.Task.Spec.ContainerSpec)
	if err != nil {
		return err
	}
	source := api
	if power.EngineSocket {
		source = engine // meshd itself may listen on the usual path
	}
	h.Mounts = slices.Clone(h.Mounts) // the slice belongs to the task's spec
	for i, m := range h.Mounts {
		if isEngineSocket(m) {
			h.Mounts[i].Source = source
		}
	}
	if source == engine {
		return nil
	}
	return addSocketGroup(t.Task.Spec.ContainerSpec.User, h, engine, source)
}

// ReplaceReadOnlySocket replaces the read-only mounts of the API's socket with the socket that only reads.
func ReplaceReadOnlySocket(h *container.HostConfig, reader string) {
	h.Mounts = slices.Clone(h.Mounts)
	for i, m := range h.Mounts {
		if placement.IsReadOnlySocket(m) {
			h.Mounts[i].Source = reader
		}
	}
}

// LimitEngineSocket replaces the engine's socket in a task's mounts, under any name, with the socket for viewers. It returns an error if
// another mount leads to the engine's socket, to meshd's, or to those of other stacks.
func LimitEngineSocket(h *container.HostConfig, engine, api, viewer string) error {
	var others []mount.Mount
	h.Mounts = slices.Clone(h.Mounts)
	for i, m := range h.Mounts {
		m.Source = resolve(m.Source)
		if isEngineSocket(h.Mounts[i]) || isEngineSocket(m) || m.Type == mount.TypeBind && m.Source == resolve(engine) {
			h.Mounts[i].Source = viewer
		} else {
			others = append(others, h.Mounts[i])
		}
	}
	return placement.CheckViewerMounts(others, resolve, engine, api, viewer, enginePaths[0])
}

// resolve follows the symbolic links in a path, if it exists.
func resolve(name string) string {
	if target, err := filepath.EvalSymlinks(name); err == nil {
		return target
	}
	return path.Clean(name)
}

func isEngineSocket(m mount.Mount) bool {
	return m.Type == mount.TypeBind && slices.Contains(enginePaths, path.Clean(m.Source))
}

// addSocketGroup gives a process that is not root access to the API's socket if its group has
// access to the engine's socket.
func addSocketGroup(user string, h *container.HostConfig, engine, api string) error {
	engineGroup, err := groupOf(engine)
	if err != nil {
		return err
	}
	apiGroup, err := groupOf(api)
	if err != nil {
		return err
	}
	_, group, _ := strings.Cut(user, ":")
	if group == engineGroup || slices.Contains(h.GroupAdd, engineGroup) {
		h.GroupAdd = append(slices.Clip(h.GroupAdd), apiGroup)
	}
	return nil
}

func groupOf(socket string) (string, error) {
	info, err := os.Stat(socket)
	if err != nil {
		return "", fmt.Errorf("socket of the Docker API: %w", err)
	}
	return strconv.FormatUint(uint64(info.Sys().(*syscall.Stat_t).Gid), 10), nil
}
