package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// initArg0 is argv[0] of a node's init.
	initArg0 = "meshd-lab-init"
	// initEnv detects programs that use this package without calling Reexec. Their copies would
	// run the whole program again.
	initEnv = "MESHD_LAB_INIT=1"
	readyFD = 3 // init writes "ok" or an error here
)

// Reexec must be the first call in the main function of every program that starts labs, or in
// TestMain. This package starts copies of the program as pid 1 of each node. In these copies,
// Reexec runs the node's init and returns true. The program must then exit with code.
func Reexec() (code int, ran bool) {
	if os.Args[0] != initArg0 {
		return 0, false
	}
	ready := os.NewFile(readyFD, "ready")
	if err := runInit(os.Args[1], os.Args[2], ready); err != nil {
		fmt.Fprintln(ready, err)
		return 1, true
	}
	return 0, true
}

// runInit runs as pid 1 of a node.
func runInit(lab, node string, ready *os.File) error {
	if err := prepareMounts(lab, node); err != nil {
		return err
	}
	if err := unix.Sethostname([]byte(node)); err != nil {
		return fmt.Errorf("set hostname: %w", err)
	}
	os.Remove(initSocket(lab, node))
	listener, err := net.Listen("unix", initSocket(lab, node))
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, unix.SIGCHLD, unix.SIGTERM)
	family := &processTable{children: map[string]int{}}
	if err := family.openDockerSocket(lab, node); err != nil {
		return err
	}
	go family.serve(listener) // ends with the process
	fmt.Fprintln(ready, "ok")
	ready.Close()
	for s := range signals {
		if s == unix.SIGTERM {
			return nil // the kernel kills the other processes
		}
		family.reap()
	}
	return nil
}

// prepareMounts creates the node's own /proc and /run. The node's run directory is the same
// inside and outside, so that its sockets can be used from outside.
func prepareMounts(lab, node string) error {
	if err := unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	dir := runDir(lab, node)
	outside, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", dir, err)
	}
	defer unix.Close(outside)
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	if err := unix.Mount("tmpfs", "/run", "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755"); err != nil {
		return fmt.Errorf("mount /run: %w", err)
	}
	for _, path := range []string{"/run/docker/plugins", "/run/lock", netnsRoot, dir} {
		if err := os.MkdirAll(path, 0o755); err != nil {
			return err
		}
	}
	if err := unix.Mount(fmt.Sprintf("/proc/self/fd/%d", outside), dir, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("bind %s: %w", dir, err)
	}
	if err := setNameServers(lab); err != nil {
		return err
	}
	return os.Symlink(meshdSocket(lab, node), filepath.Join(runRoot, "meshd.sock")) // the default path inside the node
}

// setNameServers gives the node a resolv.conf with the lab's gateway, or without servers. A lab cannot reach those of the machine.
func setNameServers(lab string) error {
	const conf, own = "/etc/resolv.conf", "/run/resolv.conf"
	r, err := readRecord(lab)
	if err != nil {
		return err
	}
	text := []byte("# a lab has no name servers\n")
	if r.Internet {
		text = fmt.Appendf(nil, "nameserver %s\n", gatewayResolver)
	}
	if _, err := os.Stat(conf); err != nil {
		return writeLinked(conf, text)
	}
	if err := os.WriteFile(own, text, 0o644); err != nil {
		return err
	}
	if err := unix.Mount(own, conf, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount %s: %w", conf, err)
	}
	return nil
}

// writeLinked creates the file that a symbolic link leads to, if that is in the node's own /run, as with systemd-resolved.
func writeLinked(link string, text []byte) error {
	target, _ := os.Readlink(link) // the link may be missing
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(link), target)
	}
	if !strings.HasPrefix(target, "/run/") {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
		return err
	}
	return os.WriteFile(target, text, 0o644)
}

// request is a request to init.sock. Each connection has one request and one reply.
type request struct {
	Op     string   `json:"op"` // "start", "signal" or "status"
	Name   string   `json:"name,omitempty"`
	Argv   []string `json:"argv,omitempty"`
	Env    []string `json:"env,omitempty"`
	Log    string   `json:"log,omitempty"`
	Signal int      `json:"signal,omitempty"`
	// TimerSlack is the timer slack of the process to start, or 0 for the usual one (prctl(2)).
	TimerSlack time.Duration `json:"timerSlack,omitempty"`
}

type reply struct {
	Error   string         `json:"error,omitempty"`
	Running map[string]int `json:"running"` // daemon name to process ID inside the node
}

// processTable contains the processes that init has started by name. Orphans are reaped, too, but
// not listed.
type processTable struct {
	mu       sync.Mutex
	children map[string]int
}

func (f *processTable) serve(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		var req request
		if err := json.NewDecoder(conn).Decode(&req); err == nil {
			_ = json.NewEncoder(conn).Encode(f.handle(req)) // fails only if the caller has disconnected
		}
		conn.Close()
	}
}

func (f *processTable) handle(req request) reply {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reapLocked() // so that a daemon that was just killed does not count as running
	var err error
	switch req.Op {
	case "start":
		err = f.startLocked(req, nil)
	case "signal":
		err = f.signalLocked(req.Name, unix.Signal(req.Signal))
	}
	answer := reply{Running: map[string]int{}}
	maps.Copy(answer.Running, f.children)
	if err != nil {
		answer.Error = err.Error()
	}
	return answer
}

// startLocked starts a daemon unless it is already running. It gets the files after its standard ones.
func (f *processTable) startLocked(req request, files []*os.File) error {
	if _, runs := f.children[req.Name]; runs {
		return nil
	}
	log, err := os.OpenFile(req.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer null.Close()
	return onOwnThread(func() error {
		if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(req.TimerSlack), 0, 0, 0); err != nil {
			return fmt.Errorf("set timer slack: %w", err)
		}
		child, err := os.StartProcess(req.Argv[0], req.Argv, &os.ProcAttr{
			Dir: "/", Env: req.Env, Files: append([]*os.File{null, log, log}, files...), Sys: &syscall.SysProcAttr{Setsid: true},
		})
		if err != nil {
			return err
		}
		f.children[req.Name] = child.Pid
		return child.Release()
	})
}

func (f *processTable) signalLocked(name string, sig unix.Signal) error {
	pid, runs := f.children[name]
	if !runs {
		return fmt.Errorf("%s is not running", name)
	}
	return unix.Kill(pid, sig)
}

func (f *processTable) reap() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reapLocked()
}

// reapLocked reaps all processes that have ended. The lock makes sure that a new process is in
// the map before it can be reaped.
func (f *processTable) reapLocked() {
	for {
		pid, err := unix.Wait4(-1, nil, unix.WNOHANG, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || pid == 0 {
			return
		}
		for name, child := range f.children {
			if child == pid {
				delete(f.children, name)
			}
		}
	}
}
