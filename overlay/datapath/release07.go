package datapath

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import (
	"errors"
	"os"
	"path/filepath"
)

// unpinHooks removes mesh_hooks, in which release 0.7 keeps a copy of the first stages. After a downgrade, that release would put the
// stale load balancer of the copy in place of the running one. With a new and empty copy, it changes nothing.
func unpinHooks(dir string) error {
	if err := os.Remove(filepath.Join(dir, "mesh_hooks")); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
