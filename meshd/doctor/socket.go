package doctor

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/meshd/host/machine"
)

const checkSocket = "docker socket"

func dockerSocket(engine string, info engineInfo) Finding {
	if machine.HasDockerSocket(engine) {
		return movedSocket(machine.DockerSocket)
	}
	f := passed(checkSocket, "%s leads to the engine, so docker shows no cluster here, and its prunes spare no data", machine.DockerSocket)
	if !info.inSwarm() {
		f.Advice = "to give it to meshd, run: meshctl setup --docker-socket"
	}
	return f
}

// movedSocket judges Docker's usual socket on a machine whose engine listens elsewhere.
func movedSocket(usual string) Finding {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", proc.Listener(usual))) // a user may be unable to connect
	if string(name) == "dockerd\n" {
		return problem(checkSocket, "remove the engine's -H for this socket, then: systemctl restart docker meshd-docker.socket",
			"the engine has taken %s back, so docker shows no cluster here, and its prunes spare no data", usual)
	}
	return passed(checkSocket, "%s shows the cluster", usual)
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
