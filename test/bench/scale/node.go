package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// again is the pause before a call is repeated.
const again = 500 * time.Millisecond

// message has the fields of a protocol.Message that a simulated node needs.
type message struct {
	Heartbeat   time.Duration
	NodesDigest string
	Tasks       *struct {
		Full   bool
		Set    []assignment
		Remove []string
	}
	Networks []struct {
		ID        string
		Revision  uint64
		Services  json.RawMessage
		Endpoints json.RawMessage
	}
	NetworksGone []string
	Tunnels      []protocol.Tunnel
}

// assignment has the fields of a protocol.Assignment that a simulated node needs.
type assignment struct {
	Task        task
	ServiceName string
	Volumes     []protocol.TaskVolume
}

// task has the fields of a task that a simulated node needs.
type task struct {
	ID           string
	DesiredState swarm.TaskState
}

// node simulates the agent of one node. It keeps a session, reports the states of tasks, which it
// pretends to run, and acknowledges networks, which it pretends to configure.
//
//	GOROUTINE          RESPONSIBLE FOR                   ENDS WITH
//	run                the current session               ctx
//	flush, ack         sending reports, acknowledgments  the session
//	one per container  the delay before it runs or ends  itself
type node struct {
	addrs []string
	first int // index of the manager to contact first
	name  string
	at    netip.Addr
	start time.Duration
	total *counters

	client *rpc.Client
	tunnel *tunnel.Node

	mu       sync.Mutex
	tasks    map[string]*container
	pending  map[string]swarm.TaskState
	networks map[string]uint64
	// nodesDigest stands for the other nodes, which a simulated one does not keep.
	nodesDigest string
	heartbeat   time.Duration // the managers' period
	reports     chan struct{}
	revised     chan struct{}
	mounted     chan struct{}
}

// container is the simulated container of a task.
type container struct {
	desired, state swarm.TaskState
	volume         *protocol.Volume
}

func newNode(name string, at netip.Addr, managers []string) *node {
	return &node{
		name: name, at: at, addrs: managers, total: &counters{}, heartbeat: protocol.DefaultHeartbeat,
		tasks: map[string]*container{}, pending: map[string]swarm.TaskState{}, networks: map[string]uint64{},
		reports: make(chan struct{}, 1), revised: make(chan struct{}, 1), mounted: make(chan struct{}, 1),
	}
}

// with sets the certificate of the node.
func (n *node) with(k *certs.Keeper) *node {
	n.client = rpc.NewClient(k)
	n.tunnel = tunnel.NewNode(tunnel.NodeConfig{Dial: n.client.DialTunnel, Handler: rpc.Handler(n.reportDemand), Logger: slog.Default()})
	return n
}

// run keeps a session with one of the managers until ctx is done. After that the node sends nothing.
func (n *node) run(ctx context.Context) error {
	defer n.client.Close()
	var calls sync.WaitGroup
	defer calls.Wait()
	calls.Go(func() { _ = n.tunnel.Run(ctx) })
	manager, failures := n.first, 0
	for ctx.Err() == nil {
		if established := n.session(ctx, n.addrs[manager%len(n.addrs)]); established {
			failures = 0
		}
		failures++
		tick.Sleep(ctx, agent.DefaultBackoff().Delay(failures))
		manager += 1 + rand.N(max(len(n.addrs)-1, 1)) // any other one, as agents choose
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range n.tasks {
		n.moveLocked("", t, swarm.TaskStateOrphaned)
	}
	return nil
}

// session runs one session until it fails, and reports whether it was established.
func (n *node) session(ctx context.Context, addr string) (established bool) {
	ctx, end := context.WithCancel(ctx)
	defer end()
	n.mu.Lock()
	request := protocol.SessionRequest{Description: describe(n.name, 64), DataAddr: n.at, NodesDigest: n.nodesDigest}
	n.mu.Unlock()
	s, err := n.client.Open(ctx, addr, protocol.PathSession, request)
	if err != nil {
		return false
	}
	defer s.Close()
	n.total.sessions.Add(1)
	defer n.total.sessions.Add(-1)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		for {
			var m message
			if err := s.Next(&m); err != nil {
				end()
				return err
			}
			n.take(ctx, addr, m)
		}
	})
	g.Go(func() error { return n.flush(ctx, addr) })
	g.Go(func() error { return n.ack(ctx, addr) })
	g.Go(func() error { return n.stampVolumes(ctx, addr) })
	_ = g.Wait()
	return true
}

// take applies a message of the manager.
func (n *node) take(ctx context.Context, addr string, m message) {
	n.tunnel.Accept(m.Tunnels)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.nodesDigest, n.heartbeat = cmp.Or(m.NodesDigest, n.nodesDigest), cmp.Or(m.Heartbeat, n.heartbeat)
	for _, net := range m.Networks {
		n.networks[net.ID] = net.Revision
		n.total.probe.hear(n.name, net.Endpoints)
		n.total.rule.hear(n.name, net.Services)
	}
	for _, id := range m.NetworksGone {
		delete(n.networks, id)
	}
	if len(m.Networks)+len(m.NetworksGone) > 0 || m.Heartbeat > 0 {
		poke(n.revised)
	}
	if m.Tasks == nil {
		return
	}
	set := make(map[string]bool, len(m.Tasks.Set))
	for _, a := range m.Tasks.Set {
		set[a.Task.ID] = true
		n.total.probe.assign(a)
		if n.tasks[a.Task.ID] == nil {
			n.tasks[a.Task.ID] = &container{state: swarm.TaskStateAssigned, volume: volumeOf(a)}
		}
		n.setLocked(ctx, addr, a.Task, n.start+n.total.probe.delay(a))
	}
	if m.Tasks.Full {
		for id := range n.tasks {
			if !set[id] {
				m.Tasks.Remove = append(m.Tasks.Remove, id)
			}
		}
	}
	for _, id := range m.Tasks.Remove {
		if t := n.tasks[id]; t != nil {
			n.moveLocked("", t, swarm.TaskStateOrphaned)
			delete(n.tasks, id)
			delete(n.pending, id)
		}
	}
}

// setLocked carries out an assignment. start is how long its container takes to start.
func (n *node) setLocked(ctx context.Context, addr string, a task, start time.Duration) {
	t := n.tasks[a.ID]
	before := t.desired
	t.desired = a.DesiredState
	if before == t.desired || tasklife.Rank(t.state) > tasklife.Rank(swarm.TaskStateRunning) {
		return
	}
	switch {
	case t.desired == swarm.TaskStateReady:
		n.moveLocked(a.ID, t, swarm.TaskStateReady)
	case t.desired == swarm.TaskStateRunning:
		n.moveLocked(a.ID, t, swarm.TaskStatePreparing)
		time.AfterFunc(start, func() { n.move(a.ID, swarm.TaskStateRunning) })
	case t.state == swarm.TaskStateRunning:
		go func() {
			var late protocol.DrainedReply
			_ = n.client.Call(ctx, addr, protocol.PathDrained, protocol.DrainedRequest{TaskID: a.ID}, &late) // agents stop the task in any case
			n.move(a.ID, swarm.TaskStateShutdown)
		}()
	default:
		n.moveLocked(a.ID, t, swarm.TaskStateShutdown)
	}
}

func (n *node) move(id string, to swarm.TaskState) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if t := n.tasks[id]; t != nil {
		n.moveLocked(id, t, to)
	}
}

// moveLocked advances a task to a later state. It reports the state unless id is empty.
func (n *node) moveLocked(id string, t *container, to swarm.TaskState) {
	if !tasklife.Before(t.state, to) {
		return
	}
	if t.state == swarm.TaskStateRunning {
		n.total.run.Add(-1)
	}
	if t.state = to; to == swarm.TaskStateRunning {
		n.total.run.Add(1)
		if t.volume != nil {
			poke(n.mounted)
		}
	}
	if id != "" {
		n.pending[id] = to
		n.total.probe.report(id, to)
		poke(n.reports)
	}
}

// flush sends the reports of task states.
func (n *node) flush(ctx context.Context, addr string) error {
	poke(n.reports)
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-n.reports:
		}
		n.mu.Lock()
		batch := n.pending
		n.pending = map[string]swarm.TaskState{}
		n.mu.Unlock()
		var r protocol.StatusReport
		for id, state := range batch {
			r.Updates = append(r.Updates, protocol.StatusUpdate{TaskID: id, Status: swarm.TaskStatus{
				State: state, Timestamp: time.Now().UTC(), Message: string(state),
				ContainerStatus: &swarm.ContainerStatus{ContainerID: fmt.Sprintf("%x", sha256.Sum256([]byte(id))), PID: 4242},
			}})
		}
		if len(batch) == 0 {
			continue
		}
		if err := n.client.Call(ctx, addr, protocol.PathStatus, r, nil); err != nil {
			n.mu.Lock()
			maps.Copy(batch, n.pending)
			n.pending = batch
			n.mu.Unlock()
			tick.Sleep(ctx, again)
			poke(n.reports)
		}
	}
}

// ack acknowledges networks and answers heartbeats as the real agents do.
func (n *node) ack(ctx context.Context, addr string) error {
	acks, err := n.client.OpenSink(ctx, addr, protocol.PathAcks)
	if err != nil {
		return err
	}
	defer acks.Close()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var told map[string]uint64
	for {
		n.mu.Lock()
		a, period := protocol.Ack{Networks: maps.Clone(n.networks)}, protocol.AckPeriod(n.heartbeat)
		n.mu.Unlock()
		if told != nil && maps.Equal(told, a.Networks) {
			a = protocol.Ack{Same: true}
		} else {
			told = a.Networks
		}
		if err := acks.Send(a); err != nil {
			return err
		}
		timer.Reset(protocol.Jittered(period))
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
		case <-n.revised:
		}
	}
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
