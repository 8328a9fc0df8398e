package dataplane

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/ipvs/lvs"
	"github.com/meshd/meshd/ipvs/nat"
	daemons "github.com/meshd/meshd/meshd/dataplane" // this package has the same name
	"github.com/meshd/meshd/meshd/dataplane/standby"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/multicast"
	"github.com/meshd/meshd/overlay/overlaytest"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/lookups"
	"github.com/meshd/meshd/overlay/wireguard"
)

// daemonEnv is the environment variable with which the test binary runs as a node's daemon. It then serves commands from its standard input, in the network
// namespace in which it was started.
const daemonEnv = "DATAPLANE_TEST_RUNDIR"

func TestMain(m *testing.M) {
	helpers := map[string]func([]string) error{
		wireguard.HelperCommand: wireguard.Serve, multicast.Command: multicast.Serve,
		standby.Command: func([]string) error { return nil }, // these tests would have to end it
		errandCommand:   runErrand,
	}
	if len(os.Args) > 1 && helpers[os.Args[1]] != nil {
		if err := helpers[os.Args[1]](os.Args[2:]); err != nil {
			os.Exit(1)
		}
		return
	}
	if dir := os.Getenv(daemonEnv); dir != "" {
		if err := serve(dir); err != nil {
			fmt.Fprintln(os.Stderr, "daemon:", err)
			os.Exit(1)
		}
		return
	}
	if n := runtime.NumCPU(); n > 1 { // labs mostly wait, but a single processor means an emulated machine
		_ = flag.Set("test.parallel", strconv.Itoa(min(2*n, 8))) // a cgroup takes 64 programs of a kind
	}
	os.Exit(m.Run())
}

// request is a command for a daemon. Only one field is set.
type request struct {
	Overlay  *overlay.State
	IPVS     *ipvs.State
	Attach   *overlay.Attachment
	Detach   string
	Names    *dns.State
	Filter   *filterCall
	Handover *handoverCall
	Hold     *holdCall
	Stats    bool
	Keys     bool
	// Sweep makes the tables of connections remove what is dead.
	Sweep bool
	// Limited goes with IPVS; see lab.limited.
	Limited bool
}

type response struct {
	Peer   string
	Keys   []wireguard.PublicKey
	Drops  map[string]uint64
	Filter filterResult
	Err    string
	// Draining is the result of Handover.
	Draining bool
	// Held and Woken are the results of Hold.
	Held, Woken int
}

func serve(dir string) error {
	if err := overlaytest.OwnRun(dir); err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	driver := overlay.Driver(os.Getenv("DATAPLANE_TEST_DRIVER"))
	if driver == overlay.DriverAuto {
		var err error
		if driver, err = chooseDriver(dir, log); err != nil {
			return err
		}
	}
	// By default, published ports obey the packet filter.
	admit := os.Getenv("DATAPLANE_TEST_BYPASS") == "" && driver != overlay.DriverBridge
	if admit && !overlay.CanAdmit() {
		return errors.New("the kernel cannot apply the packet filter to published ports")
	}
	relay := multicast.NewClient(dir, log)
	o, err := overlay.New(overlay.Config{
		Driver: driver, Admit: admit, RunDir: dir, KeyFile: filepath.Join(dir, "wireguard.json"), Resync: time.Second, Logger: log, NoTCX: os.Getenv("DATAPLANE_TEST_NOTCX") != "",
		Direct: os.Getenv("DATAPLANE_TEST_DIRECT") != "", Relay: relay,
	})
	if err != nil {
		return err
	}
	b, err := openBalancer(o, driver, dir, admit, log)
	if err != nil {
		return errors.Join(err, o.Close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	ran := make(chan error, 1)
	go func() { ran <- o.Run(ctx) }()
	names, err := openResolver(o, driver, dir, log)
	if err == nil {
		err = errors.Join(answer(o, b, names, sharedFilter{openFilter(o, driver), relay}), names.Close())
	}
	cancel()
	<-ran
	return errors.Join(err, b.Close(), o.Close())
}

// chooseDriver starts as meshd does, and returns the driver that it chose. It does not clean up what failed attempts left in the kernel.
func chooseDriver(dir string, log *slog.Logger) (overlay.Driver, error) {
	table, _ := lookups.Open(lookups.Config{Dir: filepath.Join(dir, "lookups")})
	k, err := daemons.OpenKernel(daemons.KernelConfig{
		Overlay:  overlay.Config{RunDir: dir, KeyFile: filepath.Join(dir, "wireguard.json"), Logger: log},
		Balancer: daemons.BalancerConfig{RunDir: dir, Logger: log},
		Policy:   daemons.PolicyConfig{StateDir: dir, Lookups: table},
	})
	if err != nil {
		return "", err
	}
	return k.Path.Driver, errors.Join(k.Balancer.Close(), k.Overlay.Close())
}

// openResolver answers the queries of containers, and has the kernel answer them if it can.
func openResolver(o *overlay.Overlay, driver overlay.Driver, dir string, log *slog.Logger) (*daemons.Resolver, error) {
	r, err := daemons.OpenResolver(standby.Config{Path: filepath.Join(dir, "names.json"), Logger: log})
	if err != nil {
		return nil, err
	}
	return r, r.AnswerInKernel(o, daemons.Datapath{Driver: driver})
}

// openBalancer opens the balancer that the environment selects. It takes over from the previous one.
func openBalancer(o *overlay.Overlay, driver overlay.Driver, dir string, admit bool, log *slog.Logger) (ipvs.Layers, error) {
	b := ipvs.Layers{Leads: os.Getenv("DATAPLANE_TEST_IPVS") != "", Marker: filepath.Join(dir, "ipvs")}
	if b.Leads || b.Left() {
		inside, err := lvs.New(lvs.Config{Namespace: func(a ipvs.ClientAddr) (*os.File, error) { return o.Namespace(a.VNI, a.Addr) }, Logger: log})
		if err != nil {
			return b, err
		}
		b.Inside = inside
	}
	if driver == overlay.DriverBridge {
		b.Node = nat.New()
		return b, nil
	}
	connections, _ := strconv.ParseUint(cmp.Or(os.Getenv("DATAPLANE_TEST_CONNECTIONS"), "8192"), 10, 32)
	node, err := ebpf.New(ebpf.Config{
		HooksPath: o.HooksPath(), PinDir: filepath.Join(dir, "bpf", "ipvs"), Connections: uint32(connections), Logger: log,
		Mode: ebpf.Mode(os.Getenv("DATAPLANE_TEST_MODE")), NoSockets: b.Leads, Admit: admit,
	})
	if err == nil {
		node.CheckContainers(daemons.ContainersOf(o))
	}
	b.Node = node
	return b, err
}

func answer(o *overlay.Overlay, b ipvs.Layers, names *daemons.Resolver, filter policy.Filter) error {
	out := json.NewEncoder(os.Stdout)
	if err := out.Encode(response{Peer: "ready"}); err != nil {
		return err
	}
	in := json.NewDecoder(os.Stdin)
	for {
		var q request
		if err := in.Decode(&q); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		r, err := handle(o, b, names, filter, q)
		if err != nil {
			r.Err = err.Error()
		}
		if err := out.Encode(r); err != nil {
			return err
		}
	}
}

func handle(o *overlay.Overlay, b ipvs.Layers, names *daemons.Resolver, filter policy.Filter, q request) (r response, err error) {
	switch {
	case q.Overlay != nil:
		return r, o.Set(*q.Overlay)
	case q.IPVS != nil:
		if q.Limited {
			q.IPVS.TunnelLimit = o.TunnelLimit()
		}
		return r, b.Set(*q.IPVS)
	case q.Attach != nil:
		r.Peer, err = o.Attach(*q.Attach)
		return r, err
	case q.Detach != "":
		return r, o.Detach(q.Detach)
	case q.Names != nil:
		names.Set(*q.Names)
		return r, nil
	case q.Filter != nil:
		r.Filter, err = q.Filter.on(filter)
		return r, err
	case q.Handover != nil:
		r.Draining, err = q.Handover.on(b.Node.(ipvs.Mover))
		return r, err
	case q.Hold != nil:
		r.Held, r.Woken = q.Hold.on(b.Node.(*ebpf.Balancer))
		return r, nil
	case q.Sweep:
		return r, errors.Join(b.Node.(*ebpf.Balancer).Sweep(), sweepPolicy(filter))
	case q.Keys:
		r.Keys, _ = o.Keys()
		return r, nil
	}
	if r.Drops, err = o.Drops(); err != nil {
		return r, err
	}
	counts, ok := b.Node.(*ebpf.Balancer)
	if !ok {
		return r, nil
	}
	s, err := counts.Stats()
	for reason, n := range s.Drops {
		r.Drops["balancer: "+reason] = n
	}
	return r, err
}

// daemon is the process that runs a node's overlay and balancer.
type daemon struct {
	cmd  *exec.Cmd // nil in a guest
	kill func()
	in   *json.Encoder
	out  *bufio.Scanner
}

func startDaemon(t *testing.T, n *node, env []string) (*daemon, error) {
	env = append(env, daemonEnv+"="+n.dir)
	if n.guest != nil {
		return n.guest.startDaemon(t, n.ns, env)
	}
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), env...)
	cmd.Stderr = &logWriter{t, n.ns}
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := in(n.ns, cmd.Start); err != nil {
		return nil, err
	}
	d := &daemon{cmd: cmd, kill: func() { _, _ = cmd.Process.Kill(), cmd.Wait() }}
	return d, d.connect(stdin, stdout)
}

// connect waits until the daemon is ready.
func (d *daemon) connect(stdin io.Writer, stdout io.Reader) error {
	d.in, d.out = json.NewEncoder(stdin), bufio.NewScanner(stdout)
	d.out.Buffer(nil, 64<<20)
	_, err := d.read()
	return err
}

func (d *daemon) read() (r response, err error) {
	if !d.out.Scan() {
		return r, errors.Join(errors.New("the daemon has ended"), d.out.Err())
	}
	if err = json.Unmarshal(d.out.Bytes(), &r); err == nil && r.Err != "" {
		err = errors.New(r.Err)
	}
	return r, err
}

func (d *daemon) ask(q request) (response, error) {
	if err := d.in.Encode(q); err != nil {
		return response{}, err
	}
	return d.read()
}

// pause stops the process with SIGSTOP, and waits until all its threads have stopped.
func (d *daemon) pause() error {
	if err := d.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	return unix.Waitid(unix.P_PID, d.cmd.Process.Pid, new(unix.Siginfo), unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
}

type logWriter struct {
	t    *testing.T
	name string
}

func (w *logWriter) Write(b []byte) (int, error) {
	w.t.Logf("%s: %s", w.name, b)
	return len(b), nil
}
