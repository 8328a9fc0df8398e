package machine

import (
	"os"
	"strings"
)

// DockerSocket is where programs look for Docker's API.
const DockerSocket = "/var/run/docker.sock"

// HasDockerSocket reports whether DockerSocket leads to meshd. That is the case if the engine, which listens at some address, has made way.
func HasDockerSocket(engine string) bool {
	usual, err := os.Stat(DockerSocket)
	if err != nil {
		return false
	}
	own, err := os.Stat(strings.TrimPrefix(engine, "unix://"))
	return err == nil && !os.SameFile(usual, own)
}
