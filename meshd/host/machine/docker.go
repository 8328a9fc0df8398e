package machine

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/meshd/meshd/internal/proc"
)

// DockerSocket is where programs look for Docker's API.
const DockerSocket = "/var/run/docker.sock"

// ErrEngineListens says that the engine has opened a socket itself, as it does for a further -H.
var ErrEngineListens = errors.New("the engine listens there")

// HasDockerSocket reports whether DockerSocket leads to meshd.
func HasDockerSocket(engine string) bool {
	return EngineHasMoved(engine) && CheckListener(DockerSocket) == nil
}

// EngineHasMoved reports whether the engine, which listens at some address, has made way for meshd at DockerSocket.
func EngineHasMoved(engine string) bool {
	usual, err := os.Stat(DockerSocket)
	if err != nil {
		return false
	}
	own, err := os.Stat(strings.TrimPrefix(engine, "unix://"))
	return err == nil && !os.SameFile(usual, own)
}

// CheckListener returns nil if another program than the engine listens at a socket.
func CheckListener(socket string) error {
	pid, err := proc.FindListener(socket)
	if err != nil {
		return err
	}
	program, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if err != nil {
		return fmt.Errorf("find the program that listens at %s: %w", socket, err)
	}
	if string(program) == "dockerd\n" {
		return ErrEngineListens
	}
	return nil
}
