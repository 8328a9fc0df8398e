package doctor

import (
	"context"
	"fmt"
	"strings"
)

// Snap describes the problem that the engine is a snap, and SolveSnap is the advice for it.
const (
	Snap      = "this machine's Docker Engine is installed as a snap, whose confinement keeps it from using meshd's network plugin and the files of secrets"
	SolveSnap = "install the engine from your distribution's or Docker's packages instead; copy the data of its volumes before \"snap remove docker\" deletes it"
)

// IsSnap reports whether the engine at a socket is a snap.
func IsSnap(ctx context.Context, engine string) (bool, error) {
	var info engineInfo
	if err := queryEngine(ctx, socketPath(engine), &info); err != nil {
		return false, fmt.Errorf("get information about the Docker Engine: %w", err)
	}
	return info.isSnap(), nil
}

// isSnap recognises a snap by its data directory or, if that was moved, by its base system, which it reports instead of the host's.
func (i engineInfo) isSnap() bool {
	return strings.HasPrefix(i.DockerRootDir, "/var/snap/") || strings.HasPrefix(i.OperatingSystem, "Ubuntu Core")
}
