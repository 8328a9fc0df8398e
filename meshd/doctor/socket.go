package doctor

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/meshd/host/machine"
)

const checkSocket = "docker socket"

func dockerSocket(engine string, info engineInfo) Finding {
	if machine.EngineHasMoved(engine) {
		return movedSocket(machine.DockerSocket)
	}
	f := Pass(checkSocket, "%s leads to the engine, so docker shows no cluster here, and its prunes spare no data", machine.DockerSocket)
	if !info.inSwarm() {
		f.Advice = "to give it to meshd, run: meshctl setup --docker-socket"
	}
	return f
}

// movedSocket judges Docker's usual socket on a machine whose engine listens elsewhere.
func movedSocket(usual string) Finding {
	err := machine.CheckListener(usual)
	switch {
	case errors.Is(err, machine.ErrEngineListens):
		return Fail(checkSocket, "remove the engine's -H for this socket, then: systemctl restart docker meshd-docker.socket",
			"the engine has taken %s back, so docker shows no cluster here, and its prunes spare no data", usual)
	case errors.Is(err, syscall.ECONNREFUSED):
		return Fail(checkSocket, "systemctl restart meshd-docker.socket", "nothing listens at %s, so docker does not work here", usual)
	case err != nil:
		return Skip(checkSocket, err)
	}
	return Pass(checkSocket, "%s shows the cluster", usual)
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
