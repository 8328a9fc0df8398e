package restic

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"
)

// dataDir is the path of the volume in the jail, and so in all snapshots.
const dataDir = "/data"

// onOwnThread calls f on a thread that ends afterwards, so f may change what child processes inherit from it.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			done <- f()
			return
		}
		// The main thread never ends, and /proc/self shows its mounts.
		defer runtime.UnlockOSThread()
		done <- onOwnThread(f)
	}()
	return <-done
}

// runBehindTasks runs a command that gets processor, disk and memory after the tasks. It needs a thread of its own.
func runBehindTasks(cmd *exec.Cmd, urgent bool) error {
	// The command also works if these settings fail.
	if !urgent {
		const thread, lowestBestEffort = 1, 2<<13 | 7 // see ioprio_set(2)
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, 10)
		_, _, _ = unix.Syscall(unix.SYS_IOPRIO_SET, thread, 0, lowestBestEffort)
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", cmd.Process.Pid), []byte("1000"), 0)
	return cmd.Wait()
}

// jail gives cmd a root directory without the machine's files, and returns the places in it. It needs a thread of its own.
//
// restic opens files by their paths. Without the jail, a container that swaps a directory for a symbolic link could get any file into its
// backup, and a forged snapshot could overwrite any file.
func jail(cmd *exec.Cmd, work *workspace, c command) (places, error) {
	inside := places{temp: "/tmp", cache: "/tmp/cache", socket: "/tmp/" + socketName}
	root := filepath.Join(work.temp, "root")
	if err := mountRoot(root); err != nil {
		return inside, err
	}
	mounts := []mount{{cmd.Path, "/restic", unix.MS_RDONLY}, {work.temp, inside.temp, 0}}
	if c.restore {
		mounts = append(mounts, mount{c.volume, dataDir, 0})
	} else {
		mounts = append(mounts, mount{c.volume, dataDir, unix.MS_RDONLY | unix.MS_REC}, mount{work.cache, inside.cache, 0})
	}
	for _, dir := range []string{"/lib", "/lib64", "/usr/lib", "/usr/lib64"} { // for the restic of a distribution
		if _, err := os.Stat(dir); filepath.Base(cmd.Path) != shipped && !errors.Is(err, fs.ErrNotExist) {
			mounts = append(mounts, mount{dir, dir, unix.MS_RDONLY})
		}
	}
	for _, m := range mounts {
		if err := m.bind(root); err != nil {
			return inside, fmt.Errorf("mount %s: %w", m.from, err)
		}
	}
	cmd.Path, cmd.SysProcAttr.Chroot = "/restic", root
	return inside, restrict(root, unix.MS_RDONLY)
}

// mountRoot mounts an empty file system that only this thread sees.
func mountRoot(dir string) error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	// As slaves, the copies of the machine's mounts go when the originals do, and keep no disk busy.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return os.NewSyscallError("mount", err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return os.NewSyscallError("mount", unix.Mount("restic", dir, "tmpfs", 0, "mode=700"))
}

// mount makes a file or a directory visible in the jail.
type mount struct {
	from, to string
	flags    uintptr
}

func (m mount) bind(root string) error {
	info, err := os.Stat(m.from)
	if err != nil {
		return err
	}
	to := filepath.Join(root, m.to)
	if info.IsDir() {
		err = os.MkdirAll(to, 0o700)
	} else {
		err = os.WriteFile(to, nil, 0o600)
	}
	if err != nil {
		return err
	}
	if err := unix.Mount(m.from, to, "", unix.MS_BIND|m.flags&unix.MS_REC, ""); err != nil {
		return err
	}
	return restrict(to, m.flags&unix.MS_RDONLY)
}

// restrict sets the flags of a mount. Devices on it can be created, but not opened.
func restrict(dir string, flags uintptr) error {
	return os.NewSyscallError("remount", unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_NODEV|unix.MS_NOSUID|flags, ""))
}
