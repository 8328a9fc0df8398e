package sockets

import (
	"os"
	"strings"
)

// Docker is where programs look for Docker's API.
const Docker = "/var/run/docker.sock"

// HasDocker reports whether Docker leads to meshd. That is the case if the engine, which listens at some address, has made way.
func HasDocker(engine string) bool {
	usual, err := os.Stat(Docker)
	if err != nil {
		return false
	}
	own, err := os.Stat(strings.TrimPrefix(engine, "unix://"))
	return err == nil && !os.SameFile(usual, own)
}
