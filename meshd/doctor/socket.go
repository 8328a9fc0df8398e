package doctor

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/meshd/host/machine"
)

func dockerSocket(engine string, info engineInfo) Finding {
	const check = "docker socket"
	if machine.HasDockerSocket(engine) {
		return passed(check, "%s shows the cluster", machine.DockerSocket)
	}
	f := passed(check, "%s leads to the engine, so docker shows no cluster here, and its prunes spare no data", machine.DockerSocket)
	if !info.inSwarm() {
		f.Advice = "to give it to meshd, run: meshctl setup --docker-socket"
	}
	return f
}

// SocketUsers names the running containers that have mounted Docker's usual socket.
func SocketUsers(ctx context.Context, engine string) (names []string, err error) {
	var all []container.Summary
	err = askEngine(ctx, socketPath(engine), "/containers/json", &all)
	isSocket := func(m container.MountPoint) bool {
		return strings.TrimPrefix(path.Clean(m.Source), "/var") == "/run/docker.sock"
	}
	for _, c := range all {
		if slices.ContainsFunc(c.Mounts, isSocket) && len(c.Names) > 0 {
			names = append(names, path.Base(c.Names[0]))
		}
	}
	slices.Sort(names)
	return names, err
}
