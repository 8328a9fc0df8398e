package storage

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/volumes/database"
)

// This file finds writers in /proc. A file there fails to be read when its process has ended, so errors mean that nothing was found.

// maxDescriptors limits how many open files of a process are examined. A proxy may have a million sockets.
const maxDescriptors = 256

var containerID = regexp.MustCompile(`[0-9a-f]{64}`)

// numbered returns the numbers among the first entries of a directory, or among all if limit is zero.
func numbered(dir string, limit int) (out []int) {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	names, _ := f.Readdirnames(limit)
	for _, name := range names {
		if n, err := strconv.Atoi(name); err == nil {
			out = append(out, n)
		}
	}
	return out
}

func programOf(pid int) string {
	var buffer [64]byte
	name, _ := proc.Read("/proc/"+strconv.Itoa(pid)+"/comm", buffer[:])
	return strings.TrimSpace(string(name))
}

// containerOf returns the ID of the outermost container of a process that meshd is not in itself, or "".
func containerOf(pid int) string {
	for _, id := range containerID.FindAllString(procFile(pid, "cgroup"), -1) {
		if !strings.Contains(procFile(os.Getpid(), "cgroup"), id) {
			return id
		}
	}
	return ""
}

// fileID is the device and the inode of a file.
type fileID [3]uint64

// identify returns zero if there is no such file. It does not wait for a file server to confirm the result.
func identify(file string) fileID {
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, file, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &s) != nil {
		return fileID{}
	}
	return fileID{uint64(s.Dev_major), uint64(s.Dev_minor), s.Ino}
}

// server is the first process of a database server.
type server struct {
	database.Server
	pid       int
	container string
	dir       fileID
}

// servers returns the database servers of the machine, except for those of tasks without a mount for them. It notes in st.seen which
// commands have started them.
func (st *Store) servers() (out []server) {
	for _, pid := range numbered("/proc", 0) {
		name, cwd := database.Named(programOf(pid)), fmt.Sprintf("/proc/%d/cwd", pid)
		if name == "" {
			continue
		}
		s := server{pid: pid, container: containerOf(pid), dir: identify(cwd)}
		p := st.process(s.container)
		dir, _ := os.Readlink(cwd)
		s.Server = database.Server{Command: p.Command, Name: name, Dir: dir}
		mounted := slices.ContainsFunc(p.Mounts, func(m container.MountPoint) bool { return m.RW && Below(dir, m.Destination) })
		listed := slices.ContainsFunc(out, func(o server) bool { return o.container == s.container && o.dir == s.dir })
		if listed || s.dir == (fileID{}) || p.ID != "" && !mounted {
			continue
		}
		if out = append(out, s); mounted && !p.owns(dir) {
			st.seen.Store(p.Command, s.Server)
		}
	}
	return out
}

// describe names a process, or its container if the engine knows that. The result is zero for a helper of meshd.
func (st *Store) describe(ctx context.Context, pid int) agent.Intruder {
	if id := containerOf(pid); id != "" {
		if res, err := st.Engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{}); err == nil {
			if name := strings.TrimPrefix(res.Container.Name, "/"); !helper.IsName(name) {
				return agent.Intruder{Name: "container " + name, Container: id[:12]}
			}
			return agent.Intruder{}
		}
	}
	return agent.Intruder{Name: fmt.Sprintf("process %d (%s)", pid, programOf(pid)), PID: pid}
}

// Intruders implements agent.Writers.
func (st *Store) Intruders(ctx context.Context, exclusive map[string]bool) (found map[string]agent.Intruder, serving []string) {
	found = st.strangers(ctx, exclusive)
	servers := st.servers()
	for _, s := range servers {
		if _, watched := exclusive[s.container]; !watched {
			continue
		}
		serving = append(serving, s.container)
		if i := slices.IndexFunc(servers, func(o server) bool { return o.dir == s.dir && o.container != s.container }); i >= 0 {
			other := st.describe(ctx, servers[i].pid)
			if p := st.process(servers[i].container); p.ID != "" {
				other = agent.Intruder{Name: "task " + p.Name}
			}
			other.Server, other.Data = s.Name, s.Dir
			found[s.container] = other
		}
	}
	return found, serving
}

// guarded is a volume that only tasks should write to.
type guarded struct {
	container.MountPoint
	owner string
	at    *mountinfo.Info
}

// strangers finds the containers without a task that can write to exclusive volumes, and other processes that have a file open for that.
// A container that mounts a parent directory does not count, since monitors mount the whole machine.
func (st *Store) strangers(ctx context.Context, exclusive map[string]bool) map[string]agent.Intruder {
	found, checked, all := map[string]agent.Intruder{}, map[string]bool{}, st.guardedVolumes(exclusive)
	if len(all) == 0 {
		return found
	}
	for _, pid := range st.foreignProcesses() {
		var mounts []*mountinfo.Info
		var files []string
		switch id := containerOf(pid); {
		case id == "":
			files = writtenFiles(pid)
		case !checked[id]:
			checked[id], mounts = true, writableMounts(pid)
		}
		for _, g := range all {
			inside := func(m *mountinfo.Info) bool {
				return m.Major == g.at.Major && m.Minor == g.at.Minor && Below(m.Root, g.at.Root)
			}
			if !slices.ContainsFunc(mounts, inside) && !slices.ContainsFunc(files, func(file string) bool { return Below(file, g.Source) }) {
				continue
			}
			if other := st.describe(ctx, pid); other.Name != "" {
				other.Data = "volume " + g.Name
				found[g.owner] = cmp.Or(found[g.owner], other)
			}
		}
	}
	return found
}

// foreignProcesses returns all processes but meshd, those of tasks, and the engine's shims. Those make up most of a full node, so
// it remembers them by their directories, which are new when a PID is used again.
func (st *Store) foreignProcesses() (pids []int) {
	before, own := cmp.Or(st.ownProcesses.Load(), &map[int]fileID{}), map[int]fileID{}
	for _, pid := range numbered("/proc", 0) {
		dir := identify("/proc/" + strconv.Itoa(pid))
		if (*before)[pid] == dir || st.isOwn(pid) {
			own[pid] = dir
		} else {
			pids = append(pids, pid)
		}
	}
	st.ownProcesses.Store(&own)
	return pids
}

func (st *Store) isOwn(pid int) bool {
	if id := containerOf(pid); id != "" {
		return st.TaskOf(id) != ""
	}
	return pid == os.Getpid() || programOf(pid) == "containerd-shim"
}

func (st *Store) guardedVolumes(exclusive map[string]bool) (out []guarded) {
	for id, is := range exclusive {
		p := st.process(id)
		if !is || !p.lives() {
			continue
		}
		for _, at := range writableMounts(p.PID) {
			same := func(m container.MountPoint) bool { return m.Type == mount.TypeVolume && m.Destination == at.Mountpoint }
			if i := slices.IndexFunc(p.Mounts, same); i >= 0 {
				out = append(out, guarded{p.Mounts[i], id, at})
			}
		}
	}
	return out
}

func writableMounts(pid int) []*mountinfo.Info {
	mounts, _ := mountinfo.GetMountsFromReader(strings.NewReader(procFile(pid, "mountinfo")), nil)
	return slices.DeleteFunc(mounts, func(m *mountinfo.Info) bool { return !strings.HasPrefix(m.Options, "rw") })
}

// writtenFiles returns the files that a process has open for writing.
func writtenFiles(pid int) (out []string) {
	for _, fd := range numbered(fmt.Sprintf("/proc/%d/fd", pid), maxDescriptors) {
		link := fmt.Sprintf("/proc/%d/fd/%d", pid, fd)
		if file, _ := os.Readlink(link); strings.HasPrefix(file, "/") {
			if info, err := os.Lstat(link); err == nil && info.Mode()&0o200 != 0 {
				out = append(out, file)
			}
		}
	}
	return out
}
