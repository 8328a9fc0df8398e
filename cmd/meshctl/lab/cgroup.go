package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// weighContainers gives the containers of a lab ten times the usual share of the processors. They have one cgroup, and
// would together get no more than each of the lab's daemons, which have a session each (sched(7), "autogroup").
func weighContainers(lab string) {
	for root, file := range map[string]struct{ name, weight string }{
		"/sys/fs/cgroup":     {"cpu.weight", "1000"},
		"/sys/fs/cgroup/cpu": {"cpu.shares", "10240"}, // cgroup v1
	} {
		if _, err := os.Stat(filepath.Join(root, "cgroup.procs")); err != nil {
			continue
		}
		// The lab also works if the kernel has no such controller.
		dir := filepath.Join(root, labCgroup(lab))
		_ = os.Mkdir(dir, 0o755)
		_ = os.WriteFile(filepath.Join(dir, file.name), []byte(file.weight), 0)
	}
}

// thaw resumes the paused containers below a cgroup. The freezer of cgroup v1 holds back even SIGKILL; that of v2 does not.
func thaw(cgroup string) {
	// Cgroups may be missing, and vanish while their processes end.
	_ = filepath.WalkDir(filepath.Join("/sys/fs/cgroup/freezer", cgroup), func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Base(path) == "freezer.state" {
			_ = os.WriteFile(path, []byte("THAWED"), 0)
		}
		return nil
	})
}

// removeCgroups removes the tree with this name from every hierarchy. The processes were killed,
// but paused ones may remain, and the kernel may need a moment to remove the others from the cgroups.
func removeCgroups(ctx context.Context, name string) error {
	roots, err := cgroupRoots()
	if err != nil {
		return err
	}
	return poll(ctx, func() error {
		thaw(name)
		var errs []error
		for _, root := range roots {
			if err := removeTree(filepath.Join(root, name)); err != nil {
				errs = append(errs, err)
			}
		}
		return errors.Join(errs...)
	})
}

// removeTree removes directories from the bottom up. The files in a cgroup disappear with it.
func removeTree(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := removeTree(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	if err := unix.Rmdir(dir); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove cgroup %s: %w", dir, err)
	}
	return nil
}

func cgroupRoots() ([]string, error) {
	raw, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	var roots []string
	for _, m := range parseMountinfo(string(raw)) {
		if m.fsType == "cgroup" || m.fsType == "cgroup2" {
			roots = append(roots, m.target)
		}
	}
	return roots, nil
}

type mount struct{ target, fsType string }

// parseMountinfo parses proc_pid_mountinfo(5). Field 5 is the mount point, and the type follows
// the separator "-".
func parseMountinfo(text string) []mount {
	var mounts []mount
	for line := range strings.Lines(text) {
		before, after, ok := strings.Cut(line, " - ")
		fields, types := strings.Fields(before), strings.Fields(after)
		if !ok || len(fields) < 5 || len(types) == 0 {
			continue
		}
		unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
		mounts = append(mounts, mount{target: unescape.Replace(fields[4]), fsType: types[0]})
	}
	return mounts
}
