package meshd

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import (
	"os"
	"path/filepath"

	"github.com/meshd/meshd/internal/durable"
)

// markDockerUser writes the file without which release 0.7 ignores the chain DOCKER-USER. A node that goes back to that release must
// not open the ports which the chain closes.
func (c Config) markDockerUser() error {
	marker := filepath.Join(c.StateDir, "docker-user")
	if _, err := os.Stat(marker); err == nil {
		return nil
	}
	return durable.WriteFile(marker, nil)
}
