// Package selftest tests this node's connections to other nodes, and its container networking. Package doctor evaluates the results.
//
// [Examiner.Examine] checks the machine and its connections. [Examiner.TryContainer] starts a short-lived container to test what containers
// can reach. [Prove] repeats that test until it has passed once with this kernel and this version of meshd.
package selftest

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"

	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/doctor/linkwatch"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent/runner"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

// Config configures an Examiner.
type Config struct {
	// Gateway returns why the gateway for devices could not be set up, or nil.
	Gateway func() error
	// Node returns the local node, or nil outside of a swarm.
	Node      func() *node.Node
	Dataplane *dataplane.Dataplane
	Overlay   *overlay.Overlay
	Runner    *runner.Runtime
	Datapath  dataplane.Datapath
	// Balancer describes this node's load balancer and why it was chosen.
	Balancer string
	// StateDir is where meshd keeps its state.
	StateDir string
	// Engine is the path of the Docker Engine's unix socket.
	Engine string
	// Ports are this node's ports outside of a swarm.
	Ports ports.Ports
	// BesideSwarm is set if the engine may be in a Docker swarm.
	BesideSwarm bool
	// PublishOn has the meaning of plan.Input.PublishOn.
	PublishOn string
	// Links watches the paths to other nodes.
	Links *linkwatch.Watcher
	// ProofFile keeps the result of the trials, which holds for this Version of meshd.
	ProofFile, Version string
	Logger             *slog.Logger
}

// Examiner runs the self-tests of this node. It implements the API's Examiner.
type Examiner struct {
	cfg Config
	log *slog.Logger
	// ctx ends with the daemon. A trial outlives the request that started it, since other requests may share its result.
	ctx context.Context
	// trials allows one trial at a time; see trial.go.
	trials singleflight.Group

	mu    sync.Mutex
	proof proof
}

// New returns an Examiner whose trials end with ctx.
func New(ctx context.Context, cfg Config) *Examiner {
	return &Examiner{cfg: cfg, log: cfg.Logger, ctx: ctx, proof: readProof(cfg.ProofFile)}
}

// Examine implements the API's Examiner.
func (e *Examiner) Examine(ctx context.Context) doctor.Report {
	var r doctor.Report
	r.Hostname, _ = os.Hostname()
	n := e.cfg.Node()
	c := doctor.Config{Engine: e.cfg.Engine, StateDir: e.cfg.StateDir, Ports: e.cfg.Ports, Free: n == nil, BesideSwarm: e.cfg.BesideSwarm}
	if n != nil {
		c.Ports, c.Forwarded = n.Record().Ports(c.Ports), n.Record().Foreign()
		c.Sealed = !e.cfg.Overlay.AcceptsPlain()
		if ended, _ := n.Ended(); ended { // its peers no longer know it
			n = nil
		}
	}
	var group errgroup.Group
	group.Go(func() error {
		r.Findings = doctor.Machine(ctx, c)
		return nil
	})
	var listeners []doctor.Finding
	if n != nil {
		r.Node, r.GossipPort = n.Record().NodeID, n.Ports().Gossip
		group.Go(func() error { listeners = e.listeners(ctx, ""); return nil })
		group.Go(func() error {
			var err error
			r.Ways, err = e.checkPeers(ctx, n)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		r.Findings = append(r.Findings, doctor.Finding{Check: "overlay", Level: doctor.Problem, Says: err.Error(), Advice: "see meshd's log, and meshctl net check"})
	}
	r.Findings = append(r.Findings, e.dataPath(), doctor.Balancer(e.cfg.Balancer))
	r.Findings = slices.Concat(r.Findings, listeners, arrival.Default(e.cfg.PublishOn, e.cfg.Dataplane.Interfaces()))
	r.Time = time.Now()
	if n != nil {
		r.Findings = append(r.Findings, e.networking(n)...)
		encrypts := len(e.cfg.Overlay.EncryptedPeers()) > 0
		address := doctor.Advertised(n.Record().Foreign(), r.Ways)
		if instead, lost := n.LostAddress(ctx); lost {
			address = []doctor.Finding{doctor.AddressLost(instead)}
		}
		r.Findings = slices.Concat(r.Findings, e.ignoredLimits(), e.closedPorts(), doctor.OwnPorts(n.Ports(), encrypts), address)
		r.Findings = append(r.Findings, doctor.IPsec(e.cfg.Overlay.IPsecPolicies())...)
		r.Findings = append(r.Findings, doctor.Encryption(e.sessions(), r.Time)...)
		r.Findings = append(r.Findings, doctor.Certificate(n.Keeper.NotAfter(), r.Time), doctor.Root(n.Keeper.RootNotAfter(), r.Time))
	}
	return r
}

// networking checks gossip, the subnets and DOCKER-USER.
func (e *Examiner) networking(n *node.Node) (out []doctor.Finding) {
	if err := n.Liveness.Err(); err != nil {
		out = append(out, doctor.Finding{
			Check: "gossip", Level: doctor.Problem, Says: machine.ExplainPortInUse(err, membership.OtherGossipPort).Error(),
			Advice: "without gossip, only managers detect dead nodes, which takes longer",
		})
	}
	if err := e.cfg.Gateway(); err != nil {
		out = append(out, doctor.Finding{
			Check: "devices", Level: doctor.Problem, Says: "devices cannot enter at this node: " + err.Error(),
			Advice: `remove the cause, or choose another node with "meshctl device entry NODE"`,
		})
	}
	uses, _ := machine.Uses() // after an error, fewer collisions are found
	return slices.Concat(out, doctor.Subnets(e.cfg.Dataplane.View().Networks, uses), e.userRules())
}

// Checkup runs those checks of Examine that send no packets, ask no engine, and have no condition of their own.
func Checkup(e *Examiner, n *node.Node) []doctor.Finding {
	return slices.Concat(
		doctor.Settings(n.Ports()), e.networking(n), e.ignoredLimits(), doctor.Encryption(e.sessions(), time.Now()),
		e.failedProof(n), []doctor.Finding{e.dataPath()},
	)
}

func (e *Examiner) dataPath() doctor.Finding {
	if e.cfg.Datapath.LostEBPF {
		return doctor.LostEBPF(e.cfg.Datapath.Why)
	}
	return doctor.DataPath(e.cfg.Datapath.Driver, e.cfg.Datapath.Why)
}

// sessions returns the WireGuard sessions that this node should have. Two nodes behind routers need not have one, and their link has
// a finding of its own.
func (e *Examiner) sessions() (out []doctor.Session) {
	nodes := map[string]protocol.Node{}
	for _, n := range e.cfg.Dataplane.View().Nodes {
		nodes[n.ID] = n
	}
	var self protocol.Node
	if n := e.cfg.Node(); n != nil {
		self = nodes[n.Record().NodeID]
	}
	for _, p := range e.cfg.Overlay.EncryptedPeers() {
		if !self.BothOutbound(nodes[p.ID]) {
			out = append(out, doctor.Session{Name: cmp.Or(nodes[p.ID].Hostname, p.Addr.String()), EncryptedPeer: p})
		}
	}
	return out
}
