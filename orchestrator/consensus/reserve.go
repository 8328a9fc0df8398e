package consensus

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// keepReserve allocates disk space beyond the end of the log file, so that the log can grow on a full disk. A spare file would not
// do: the program that has filled the disk would take its room as soon as it is removed. The caller holds d.writes.
func (d *disk) keepReserve() {
	if d.reserve == 0 {
		return
	}
	err := allocateAhead(d.path, d.reserve)
	if err != nil && !d.short {
		d.status.log.Warn("cannot reserve disk space for the raft log", "file", d.path, "error", err)
	}
	if d.short = err != nil; errors.Is(err, errors.ErrUnsupported) {
		d.reserve = 0
	}
}

func allocateAhead(path string, bytes int64) error {
	const block = 512
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil || st.Blocks*block >= st.Size+bytes {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, st.Size+bytes), f.Close())
}
