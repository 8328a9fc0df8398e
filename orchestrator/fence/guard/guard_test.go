package guard

import (
	"bufio"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/eventually"
)

// TestMain also runs the test binary as the guard, and as a container's process that prints its signals and ignores them.
func TestMain(m *testing.M) {
	switch os.Args[len(os.Args)-1] {
	case Command:
		if Serve(nil) != nil {
			os.Exit(1)
		}
	case "container":
		signals := make(chan os.Signal, 8)
		signal.Notify(signals, unix.SIGINT, unix.SIGTERM)
		fmt.Println("ready")
		for s := range signals {
			fmt.Println(s)
		}
	default:
		m.Run()
	}
}

// container is a cgroup with the name of a container.
type container struct {
	id, cgroup string
	lines      *bufio.Scanner
}

func newContainer(t *testing.T) *container {
	t.Helper()
	id := make([]byte, 32)
	rand.Read(id)
	c := &container{id: hex.EncodeToString(id)}
	for _, root := range []string{"/sys/fs/cgroup/freezer", "/sys/fs/cgroup"} { // versions 1 and 2
		c.cgroup = filepath.Join(root, "meshd-test-"+c.id+".scope")
		if _, err := os.Stat(filepath.Join(root, "cgroup.procs")); err == nil && os.Mkdir(c.cgroup, 0o755) == nil {
			t.Cleanup(func() { eventually.True(t, "the cgroup is removed", func() bool { return os.Remove(c.cgroup) == nil }) })
			return c
		}
	}
	t.Skip("needs root and cgroups")
	return nil
}

func (c *container) start(t *testing.T) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "container")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID}
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	kill := func() {
		cmd.Process.Kill()
		os.WriteFile(filepath.Join(c.cgroup, "freezer.state"), []byte("THAWED"), 0)
	}
	limit := time.AfterFunc(time.Minute, func() {
		t.Error("the guard has not killed the container")
		kill()
	})
	t.Cleanup(func() {
		limit.Stop()
		kill()
		cmd.Wait()
	})
	c.lines = bufio.NewScanner(out)
	c.lines.Scan()
	must(t, os.WriteFile(filepath.Join(c.cgroup, "cgroup.procs"), []byte(strconv.Itoa(cmd.Process.Pid)), 0))
}

// signals returns the signals that the process got before it was killed.
func (c *container) signals() (out []string) {
	for c.lines.Scan() {
		out = append(out, c.lines.Text())
	}
	return out
}

// newGuard returns a guard whose process must exit when the last lease is removed.
func newGuard(t *testing.T) *Guard {
	g := New(filepath.Join(t.TempDir(), "fence"))
	t.Cleanup(func() {
		must(t, g.Set(nil))
		eventually.True(t, "the guard has exited", func() bool { return len(processes(g)) == 0 })
	})
	return g
}

// processes returns the PIDs of a guard.
func processes(g *Guard) (pids []int) {
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		if dir, _ := os.Readlink("/proc/" + e.Name() + "/cwd"); dir == g.dir {
			pid, _ := strconv.Atoi(e.Name())
			pids = append(pids, pid)
		}
	}
	return pids
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestStopSignalComesOnceAndThenKill(t *testing.T) {
	lapsed, renewed, g := newContainer(t), newContainer(t), newGuard(t)
	lapsed.start(t)
	renewed.start(t)
	leases := []Lease{
		{Container: lapsed.id, Signal: unix.SIGINT, Stop: g.Now(), Kill: g.Now() + time.Hour},
		{Container: renewed.id, Stop: g.Now() + time.Hour, Kill: g.Now() + time.Hour},
	}
	must(t, g.Set(leases))
	if !lapsed.lines.Scan() || lapsed.lines.Text() != "interrupt" {
		t.Fatalf("first signal is %q, want interrupt", lapsed.lines.Text())
	}
	leases[0].Kill = g.Now() + 5*poll
	must(t, g.Set(leases))
	if more := lapsed.signals(); len(more) > 0 || g.Now() < leases[0].Kill {
		t.Errorf("further signals %q and end at %v, want none and not before %v", more, g.Now(), leases[0].Kill)
	}
	g.Kill(renewed.id)
	if got := renewed.signals(); len(got) > 0 {
		t.Errorf("the container with a valid lease got %q", got)
	}
}

func TestContainerThatStartsAfterItsLeaseIsKilled(t *testing.T) {
	late, first, g := newContainer(t), newContainer(t), newGuard(t)
	first.start(t)
	must(t, g.Set([]Lease{{Container: late.id, Stop: 1, Kill: 1}, {Container: first.id, Stop: 1, Kill: 1}}))
	first.signals() // so the guard has looked for both
	late.start(t)
	late.signals()
}

func TestPausedContainerIsKilled(t *testing.T) {
	c, g := newContainer(t), newGuard(t)
	c.start(t)
	if os.WriteFile(filepath.Join(c.cgroup, "freezer.state"), []byte("FROZEN"), 0) != nil {
		must(t, os.WriteFile(filepath.Join(c.cgroup, "cgroup.freeze"), []byte("1"), 0))
	}
	must(t, g.Set([]Lease{{Container: c.id, Stop: 1, Kill: 1}}))
	c.signals()
}

func TestGuardExitsWhenAllContainersHaveEnded(t *testing.T) {
	c, g := newContainer(t), newGuard(t)
	must(t, g.Set([]Lease{{Container: c.id, Stop: 1, Kill: 1, Started: true}}))
	eventually.True(t, "the guard has exited", func() bool { return len(processes(g)) == 0 })
}

func TestOneGuardRunsAndIsReplaced(t *testing.T) {
	g := newGuard(t)
	must(t, g.Set(nil))
	if pids := processes(g); len(pids) > 0 {
		t.Fatalf("processes %v run without a lease", pids)
	}
	leases := []Lease{{Task: "t1", Stop: g.Now() + time.Hour, Kill: g.Now() + time.Hour}}
	must(t, g.Set(leases))
	next := New(g.dir)
	if got, err := next.Leases(); err != nil || len(got) != 1 || got[0] != leases[0] {
		t.Errorf("the next daemon gets %+v, %v, want %+v", got, err, leases)
	}
	must(t, next.Set(leases))
	first := processes(g)
	if len(first) != 1 {
		t.Fatalf("processes %v run, want one", first)
	}
	eventually.True(t, "the guard has its name", func() bool { return procFile(first[0], "comm") == processName+"\n" })
	must(t, unix.Kill(first[0], unix.SIGKILL))
	eventually.True(t, "another guard runs", func() bool {
		must(t, next.Set(leases))
		pids := processes(g)
		return len(pids) == 1 && pids[0] != first[0]
	})
}

func TestLeasesOfAnEarlierBootAreIgnored(t *testing.T) {
	g := New(t.TempDir())
	must(t, os.WriteFile(filepath.Join(g.dir, leasesFile), []byte(`{"Boot":"earlier","Leases":[{"Task":"t1","Stop":9000000000000000}]}`), 0o600))
	if got, err := g.Leases(); err != nil || len(got) > 0 {
		t.Errorf("got %+v, %v, want no leases", got, err)
	}
}
