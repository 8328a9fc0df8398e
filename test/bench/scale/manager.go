package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	_ "net/http/pprof" // served with -pprof
	"net/netip"
	"os"
	"path/filepath"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// meshSubnet has addresses for a million tasks. The default subnet has 65,000.
const meshSubnet = "10.128.0.0/12"

// tellEvery is how often a process reports its state.
const tellEvery = 50 * time.Millisecond

// managerState is what a manager reports to the coordinator.
type managerState struct {
	NodeID string
	// Ready reports whether the manager has caught up with the raft log.
	Ready bool
	Leads bool
	// Nodes is the number of nodes that are ready, Down the number of those that are down.
	Nodes, Down int
	// Tasks is the number of tasks that should run, Run how many of them do.
	Tasks, Run int
	// Stray is the number of tasks that should run and are assigned to a node that is down.
	Stray int
	// Stamped is the number of volumes with a stamp, and Asleep that of sleeping services.
	Stamped, Asleep int
	// Index is that of the last write in the raft log.
	Index uint64
	// AllocatedMB is how much heap the process has allocated since its start. Unlike CPU time, it does not depend on the machine's speed.
	AllocatedMB uint64
}

// runManager runs a manager. It creates a cluster, joins one, or continues with the state
// in its directory.
func runManager(ctx context.Context, args []string) error {
	f := flag.NewFlagSet(roleManager, flag.ContinueOnError)
	dir := f.String("dir", "", "state directory")
	at := f.String("addr", "", "address of the control port as host:port")
	join := f.String("join", "", "address of a manager to join as host:port")
	token := f.String("token", "", "join token")
	profiles := f.Bool("pprof", false, "serve profiles")
	if err := f.Parse(args); err != nil {
		return err
	}
	addr, err := netip.ParseAddrPort(*at)
	if err != nil {
		return err
	}
	level := slog.LevelWarn
	if *profiles {
		level = slog.LevelInfo // with elections
		if err := serveProfiles(); err != nil {
			return err
		}
	}
	keeper, founded, err := identity(ctx, *dir, addr, *join, *token)
	if err != nil {
		return err
	}
	m, err := meshd.OpenStandalone(meshd.Config{
		StateDir: *dir, Socket: socketOf(*dir), Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level})),
	}, addr, keeper)
	if err != nil {
		return err
	}
	go obeyCollect(os.Stdin)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return m.Run(ctx) })
	g.Go(func() error {
		return newNode(addr.String(), addr.Addr(), []string{addr.String()}).with(keeper).run(ctx)
	})
	g.Go(func() error {
		if err := enter(ctx, m, founded, *join); err != nil {
			return err
		}
		return tellManager(ctx, m, keeper.Identity().NodeID, os.Stdout)
	})
	return g.Wait()
}

// commandCollect makes a manager collect garbage and return memory to the system. That takes less than collectTime.
const (
	commandCollect = "collect"
	collectTime    = time.Second
)

func obeyCollect(r io.Reader) {
	for lines := bufio.NewScanner(r); lines.Scan(); {
		if lines.Text() == commandCollect {
			debug.FreeOSMemory()
		}
	}
}

func socketOf(dir string) string { return filepath.Join(dir, "api.sock") }

func serveProfiles() error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "profiles of %d: http://%s/debug/pprof/\n", os.Getpid(), l.Addr())
	go func() { _ = http.Serve(l, nil) }()
	return nil
}

// identity loads the certificate in dir. If there is none, it creates a cluster or joins one.
func identity(ctx context.Context, dir string, addr netip.AddrPort, join, token string) (*certs.Keeper, *admission.InitResult, error) {
	certDir := filepath.Join(dir, "certificates")
	if k, err := certs.Load(certDir, nil); err == nil {
		return k, nil, nil
	}
	if join == "" {
		found, err := admission.InitCluster(context.Background(), admission.InitConfig{
			Request:     swarm.InitRequest{Availability: swarm.NodeAvailabilityDrain},
			Description: describe(addr.String(), 0), Addr: addr.String(), DataAddr: addr.Addr(), MeshSubnet: netip.MustParsePrefix(meshSubnet),
		})
		if err != nil {
			return nil, nil, err
		}
		k, err := certs.Create(certDir, found.KeyPEM, found.CertPEM, found.RootPEM)
		return k, &found, err
	}
	k, err := joinAs(ctx, certDir, join, token, admission.Candidate{
		Description: describe(addr.String(), 0), Addr: addr.String(), DataAddr: addr.Addr(), Availability: swarm.NodeAvailabilityDrain,
	})
	return k, nil, err
}

// joinAs joins a machine to a cluster and stores its certificate.
func joinAs(ctx context.Context, certDir, manager, token string, c admission.Candidate) (*certs.Keeper, error) {
	t, err := certs.ParseToken(token)
	if err != nil {
		return nil, err
	}
	in, err := admission.Join(ctx, manager, t, c)
	if err != nil {
		return nil, err
	}
	return certs.Create(certDir, in.KeyPEM, in.CertPEM, in.RootPEM)
}

// enter adds a running manager to the raft group.
func enter(ctx context.Context, m *meshd.Standalone, founded *admission.InitResult, join string) error {
	if founded != nil {
		if err := m.Bootstrap(); err != nil {
			return err
		}
		_, err := m.Propose(ctx, founded.Batch)
		return err
	}
	if join != "" {
		return m.Enter(ctx, join)
	}
	return nil
}

// tellManager reports the state of the manager's store until ctx is done.
func tellManager(ctx context.Context, m *meshd.Standalone, id string, w io.Writer) error {
	barrier, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := m.Barrier(barrier); err != nil {
		return err
	}
	s := managerState{NodeID: id, Ready: true}
	c := newCensus()
	tick := time.NewTicker(tellEvery)
	defer tick.Stop()
	enc := json.NewEncoder(w)
	for {
		watch := m.Store().Watch(c.reset)
		for open := true; open; {
			select {
			case <-ctx.Done():
				watch.Close()
				return nil
			case commit, ok := <-watch.C:
				if open = ok; !open {
					continue
				}
				for _, e := range commit.Events {
					c.observe(e)
				}
			case <-tick.C:
				next := c.state
				next.NodeID, next.Ready, next.Leads, next.AllocatedMB = id, true, m.IsLeader(), allocatedMB()
				m.Store().View(func(v *store.View) { next.Index = v.Index() })
				if next == s {
					continue
				}
				s = next
				if err := enc.Encode(s); err != nil {
					return errors.Join(err, errors.New("the coordinator does not read the state"))
				}
			}
		}
	}
}

func allocatedMB() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64() / 1e6
}

// census counts the nodes and tasks of a store and follows its changes.
type census struct {
	state managerState
	down  map[string]bool
	// on has the tasks that should run, by node.
	on map[string]map[string]bool
}

func newCensus() *census { return &census{} }

func (c *census) reset(v *store.View) {
	*c = census{down: map[string]bool{}, on: map[string]map[string]bool{}}
	for _, n := range v.Nodes() {
		c.observe(store.Event{New: n})
		for _, volume := range v.VolumesOnNode(n.ID) {
			c.count(volume, 1)
		}
	}
	for _, s := range v.Services() {
		c.count(s, 1)
	}
	for _, t := range v.Tasks() {
		c.observe(store.Event{New: t})
	}
}

func (c *census) observe(e store.Event) {
	c.count(e.Old, -1)
	c.count(e.New, 1)
}

func (c *census) count(o store.Object, sign int) {
	switch o := o.(type) {
	case *store.Node:
		c.node(o, sign)
	case *store.Task:
		c.task(o, sign)
	case *store.Volume:
		if !o.Written.IsZero() {
			c.state.Stamped += sign
		}
	case *store.Service:
		if o.Asleep() {
			c.state.Asleep += sign
		}
	}
}

func (c *census) node(n *store.Node, sign int) {
	down := n.Status.State == swarm.NodeStateDown
	if down {
		c.state.Down += sign
		c.state.Stray += sign * len(c.on[n.ID])
	} else if n.Status.State == swarm.NodeStateReady {
		c.state.Nodes += sign
	}
	c.down[n.ID] = down && sign > 0
}

func (c *census) task(t *store.Task, sign int) {
	if !tasklife.Wanted(t) {
		return
	}
	c.state.Tasks += sign
	if t.Status.State == swarm.TaskStateRunning {
		c.state.Run += sign
	}
	if t.NodeID == "" {
		return
	}
	if c.down[t.NodeID] {
		c.state.Stray += sign
	}
	if c.on[t.NodeID] == nil {
		c.on[t.NodeID] = map[string]bool{}
	}
	if sign > 0 {
		c.on[t.NodeID][t.ID] = true
	} else {
		delete(c.on[t.NodeID], t.ID)
	}
}
