package overlay

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/probe"
	"github.com/meshd/meshd/overlay/wireguard"
)

// Overlay keeps a node's overlay networks as desired.
type Overlay struct {
	cfg    Config
	kernel kernel

	mu sync.Mutex
	// state is the newest desired state, or nil before the first Set.
	state *State
	// nodePorts is the argument of the last SetNodePorts.
	nodePorts NodePorts
	// current are the objects in the kernel as far as we know, or nil before the first reading. stale says that the last one failed.
	current      object.Set
	stale        bool
	marks        nodeMarks
	ports        portMonitor
	routes       containerRoutes
	direct       directRouting
	encryption   encryption
	pairs        pairs
	reach        reachability
	formerEgress formerEgress
	responder    probe.Responder
	// tunnelLimit and links are those of the last reconcile.
	tunnelLimit int
	links       []UsedLink
	// listed are the containers' interfaces as of listedAt, for Namespace.
	listed   []port
	listedAt time.Time

	// wake makes Run compare with the kernel soon.
	wake               chan struct{}
	probing, switching *tick.Demand
	repairs            object.Repairs
}

// New adopts what an earlier process left in the network namespace of this
// process, or creates it. It changes no network before the first Set.
func New(cfg Config) (*Overlay, error) {
	return NewPrepared(cfg, func(*Overlay) error { return nil })
}

// NewPrepared is like New. It calls prepare before the driver carries the packets of containers that another driver has left, so that
// prepare can install what must see all of them.
func NewPrepared(cfg Config, prepare func(*Overlay) error) (*Overlay, error) {
	cfg = cfg.withDefaults()
	ring, err := wireguard.OpenKeyring(cfg.KeyFile, cfg.WireGuardPort)
	if err != nil {
		return nil, fmt.Errorf("overlay: %w", err)
	}
	k, err := openKernel(cfg)
	if err != nil {
		return nil, fmt.Errorf("overlay: %w", err)
	}
	o := newOverlay(cfg, k, ring)
	err = prepare(o)
	if err == nil {
		err = o.adopt()
	}
	if err == nil { // until there are rules instead, the programs isolate containers
		err = k.removePrograms()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("overlay: %w", err), k.close())
	}
	return o, nil
}

func newOverlay(cfg Config, k kernel, ring *wireguard.Keyring) *Overlay {
	routes := containerRoutes{awaited: map[string]time.Time{}, attached: tick.NewDemand()}
	return &Overlay{
		cfg: cfg, kernel: k, routes: routes, formerEgress: formerEgress{}, probing: tick.NewDemand(), switching: tick.NewDemand(),
		pairs: openPairs(cfg.KeyFile, len(ring.Public()) > 0), reach: reachability{changed: make(chan struct{}, 1)},
		encryption: encryption{ring: ring, routes: cfg.Driver == DriverBridge, changed: make(chan struct{})}, wake: make(chan struct{}, 1),
	}
}

// adopt reads what an earlier process left, and repairs what it can without a state.
func (o *Overlay) adopt() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := o.reconcile(true); err != nil {
		return err
	}
	return o.apply(o.direct.adopt(o.current, o.cfg.Direct))
}

// Close releases the kernel's objects without removing any.
func (o *Overlay) Close() error {
	if o.cfg.Relay == nil {
		return o.kernel.close()
	}
	return errors.Join(o.cfg.Relay.Close(), o.kernel.close())
}

// HooksPath returns where the program array is pinned that the load balancer and other stages join
// the data path through; see datapath/bpf/hook.h.
func (o *Overlay) HooksPath() string { return HooksPath(o.cfg.RunDir) }

// HooksPath is like Overlay.HooksPath, for a Config.RunDir.
func HooksPath(runDir string) string { return filepath.Join(bpfDir(runDir), datapath.HooksName) }

// AnswerQueries passes the DNS queries of containers to the eBPF program with the given file descriptor before the
// load balancer sees them, until this process ends; see datapath/bpf/hook.h. It requires DriverEBPF.
func (o *Overlay) AnswerQueries(program int) error {
	k, ok := o.kernel.(interface{ answerQueries(program int) error })
	if !ok || o.cfg.Driver == DriverBridge {
		return errors.ErrUnsupported
	}
	return k.answerQueries(program)
}

// Set replaces the desired state. It returns when the kernel has it, or with errors for what
// failed: an ObjectError for each object, inside a NetworkError if it concerns a single network.
// Run retries what failed.
func (o *Overlay) Set(s State) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.formerEgress.add(o.desired().Exits, time.Now())
	o.state = &s
	return o.reconcile(false)
}

// SetNodePorts opens ports for other nodes, if the host's firewall drops packets by default. It does not depend on Set, since nodes must
// reach each other before they get a state. Run retries what failed.
func (o *Overlay) SetNodePorts(p NodePorts) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.nodePorts = p
	return o.reconcile(false)
}

// desired returns the newest state, completed by the configuration. o.mu is held.
func (o *Overlay) desired() State {
	if o.state == nil {
		return o.cfg.complete(State{})
	}
	return o.pairs.resolve(o.cfg.complete(*o.state))
}

// host returns what the kernel says about the node, and what this process knows beyond that. o.mu is held.
func (o *Overlay) host(s State, fresh bool) (hostInfo, error) {
	host, err := o.kernel.host(s, fresh)
	isolate(s, host.ports)
	// IPsec policies do not apply to packets that a program sends to another device. They do apply to the tunnel's.
	host.sendsDirect, host.health, host.marks = o.cfg.Direct && !host.ipsec, o.direct.health, o.marks
	host.active, host.nodePorts = o.active(host), o.nodePorts
	o.encryption.addTo(&host)
	return host, err
}

// active reports whether there is an overlay: according to the state or, before the first one,
// to what an earlier process left.
func (o *Overlay) active(host hostInfo) bool {
	if o.state == nil {
		return host.tunnel != 0
	}
	return !o.state.empty()
}

// reconcile makes the kernel match the newest state, and has Run retry what failed. With reread it compares
// with the kernel itself instead of what we know of it. o.mu is held.
func (o *Overlay) reconcile(reread bool) error {
	err := o.reconcileOnce(reread, reread)
	if errors.Is(err, fs.ErrNotExist) { // another program has deleted a table since the last reading
		err = o.reconcileOnce(true, reread)
	}
	if err != nil {
		o.requestReconcile()
	}
	return err
}

func (o *Overlay) requestReconcile() { tick.Wake(o.wake) }

func (o *Overlay) reconcileOnce(reread, fresh bool) error {
	s := o.desired()
	host, err := o.host(s, fresh)
	if err != nil {
		return err
	}
	o.ports.remember(host.ports)
	if reread || o.stale || o.current == nil || host.tunnel == 0 {
		found, err := o.kernel.read(&host)
		if o.stale = err != nil; o.stale {
			return err
		}
		o.repairs.Expect(o.current, found)
		o.current = found
	}
	if o.cfg.Driver == DriverBridge {
		o.marks = o.marks.assign(o.current, s.Peers)
		host.marks = o.marks
	}
	devices, removals := object.SplitRemovals(o.allowed(object.Diff(o.cfg.Driver.devices(s, host), o.current, 0, object.LastDeviceRank)))
	err = o.apply(devices)
	o.repairs.Note(o.cfg.Logger, devices, o.current)
	if len(devices) > 0 { // the other objects refer to the new devices' indexes
		var herr error
		if host, herr = o.host(s, false); herr != nil {
			return errors.Join(err, herr)
		}
	}
	if o.state != nil {
		o.pairs.remember(s) // before the first keys are stored
		err = errors.Join(err, o.encryption.putDevices(o.kernel, s, &host, o.cfg.KeyOverlap))
		o.reach.update(s, host, time.Now())
	}
	s.Exits.bind(host.ports, o.current, o.formerEgress)
	o.direct.probes, o.tunnelLimit = host.probes(s), tunnelLimit(s, host)
	if o.needsProbes() {
		o.probing.Wake()
	}
	rest := o.allowed(object.Diff(o.cfg.Driver.rest(s, host), o.current, object.LastDeviceRank+1, object.LastRank))
	egress, _ := o.current[object.EgressTable{}].(object.EncodedEgress)
	err = errors.Join(err, o.apply(rest), o.setRelay(s, host), o.apply(removals))
	if err := o.setResponder(s, host); err != nil { // containers do not depend on it
		o.cfg.Logger.Warn("cannot respond to probes", "error", err)
	}
	if len(switchingLinks(s)) > 0 {
		o.switching.Wake()
	}
	if o.state != nil {
		err = errors.Join(err, o.encryption.removeDevices(o.kernel, s, host))
	}
	o.putContainerRoutes(host.ports, reread)
	o.tickleRerouted(host.ports, egress)
	o.repairs.Note(o.cfg.Logger, rest, o.current)
	o.repairs.Retain(devices, rest)
	return err
}

// allowed returns those of ops that may be done now.
func (o *Overlay) allowed(ops []object.Op) []object.Op {
	if o.state == nil {
		return slices.DeleteFunc(withoutState(ops, o.current), func(op object.Op) bool { return undoesRange(op, o.current, o.ports.attached) })
	}
	return ops
}

// apply makes all changes that it can: the failure of one does not prevent the others.
func (o *Overlay) apply(ops []object.Op) error {
	var errs []error
	for _, op := range ops {
		if err := o.kernel.Do(op); err != nil {
			errs = append(errs, failure(op, o.current, err))
			continue
		}
		if op.Remove {
			delete(o.current, op.Object)
		} else {
			o.current[op.Object] = op.Value
		}
	}
	return errors.Join(errs...)
}
