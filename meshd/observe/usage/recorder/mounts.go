package recorder

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// mount is a directory or a file that a task may write to.
type mount struct {
	// target is its path in the container, and path that for this process.
	target, path string
	device       [2]int
}

// writableMounts returns the mounts that the user has given to a process. The result is not nil.
func writableMounts(proc string, pid int) []mount {
	mounts := []mount{}
	f, err := os.Open(fmt.Sprintf("%s/%d/mountinfo", proc, pid))
	if err != nil {
		return mounts
	}
	defer f.Close()
	all, _ := mountinfo.GetMountsFromReader(f, nil) // the task may have ended
	for _, m := range all {
		top, _, _ := strings.Cut(m.Mountpoint[1:], "/")
		ofEngine := slices.Contains([]string{"", "proc", "sys", "dev"}, top) ||
			slices.Contains([]string{"/etc/hosts", "/etc/hostname", "/etc/resolv.conf"}, m.Mountpoint)
		if !ofEngine && strings.HasPrefix(m.Options, "rw") && strings.HasPrefix(m.VFSOptions, "rw") && m.FSType != "autofs" {
			mounts = append(mounts, mount{m.Mountpoint, fmt.Sprintf("%s/%d/root%s", proc, pid, m.Mountpoint), [2]int{m.Major, m.Minor}})
		}
	}
	return mounts
}

// statfsTime is how long all file systems together may take to respond.
const statfsTime = 500 * time.Millisecond

// disks asks each file system in a goroutine, because one on the network may hang. That one is not asked again until it has responded.
type disks struct {
	asking sync.Map // by device
}

// fullMounts returns a full one for each key that has any.
func (d *disks) fullMounts(mounts map[string][]mount) map[string]string {
	results := map[[2]int]chan bool{}
	for _, some := range mounts {
		for _, m := range some {
			if results[m.device] != nil {
				continue
			}
			result := make(chan bool, 1)
			if _, hangs := d.asking.LoadOrStore(m.device, true); !hangs {
				results[m.device] = result
				go func() {
					full := isFull(m.path)
					d.asking.Delete(m.device)
					result <- full
				}()
			}
		}
	}
	full, deadline := map[[2]int]bool{}, time.Now().Add(statfsTime)
	for device, result := range results {
		select {
		case full[device] = <-result:
		case <-time.After(max(time.Until(deadline), time.Millisecond)):
		}
	}
	out := map[string]string{}
	for key, some := range mounts {
		if i := slices.IndexFunc(some, func(m mount) bool { return full[m.device] }); i >= 0 {
			out[key] = some[i].target
		}
	}
	return out
}

// isFull reports whether a file system has no inode left, or neither a MiB nor a hundredth of its size.
func isFull(path string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil {
		return false
	}
	return fs.Files > 0 && fs.Ffree == 0 || 100*fs.Bavail < fs.Blocks && fs.Bavail*uint64(fs.Frsize) < 1<<20
}
