package storage

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/volumes/database"
)

// lockWatch finds the file locks that a container holds on shared storage. It reads only /proc, so a file server that hangs does no harm.
type lockWatch struct {
	container string
	// mounts is nil before the first look.
	mounts *agent.Database
	// flocks has the files that were locked as a whole at the last look.
	flocks map[string]bool
}

// look returns the container as the server of a directory in which it locks files, or nil. open says whether a later look may do so.
//
// Databases lock ranges of bytes, or hold a lock for as long as they run. PHP locks each whole file for a moment, so that does not count.
func (w *lockWatch) look(ctx context.Context, st *Store) (found *agent.Database, open bool, _ error) {
	p := st.process(w.container)
	if !p.lives() {
		return nil, false, nil
	}
	if w.mounts == nil {
		d, err := st.Database(ctx, w.container)
		if err != nil {
			return nil, true, err
		}
		w.mounts = &d
	}
	targets := map[string]string{} // by the device as /proc/locks has it
	for _, m := range writableMounts(p.PID) {
		if w.mounts.Shared[m.Mountpoint] != "" {
			targets[fmt.Sprintf("%02x:%02x", m.Major, m.Minor)] = m.Mountpoint
		}
	}
	if len(targets) == 0 || w.mounts.Shared.Locate(w.mounts.Dir) != "" { // a known server has claimed its directory
		return nil, false, nil
	}
	text, _ := os.ReadFile("/proc/locks") // a kernel without locks has no such file
	before := w.flocks
	w.flocks = map[string]bool{}
	for line := range strings.Lines(string(text)) {
		// 1: POSIX ADVISORY WRITE 1234 00:2f:567 0 EOF
		f := strings.Fields(line)
		if len(f) != 8 || !slices.Contains([]string{"POSIX", "OFDLCK", "FLOCK"}, f[1]) {
			continue
		}
		device, _, _ := strings.CutLast(f[5], ":")
		pid, _ := strconv.Atoi(f[4]) // it is -1 for a lock of an open file, whose holder is unknown
		if targets[device] == "" || pid > 0 && containerOf(pid) != w.container {
			continue
		}
		w.flocks[f[5]] = true
		if f[1] != "FLOCK" || before[f[5]] {
			d := *w.mounts
			d.Server = database.Server{Command: d.Command, Name: database.Locker, Dir: targets[device]}
			return &d, false, nil
		}
	}
	return nil, true, nil
}
