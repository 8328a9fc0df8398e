package enforce

import (
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"slices"
	"testing"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/sockdiag"
)

const ingress, user = 1, 2

// kernel is a fake Filter, Overlay and Sockets.
type kernel struct {
	state       policy.State
	tracked     map[policy.Connection]bool
	events      []policy.Event
	sockets     []sockdiag.Socket
	attachments []overlay.Attachment
	sets, dumps int
	inherited   bool
	// beforeSet is optional.
	beforeSet                   func(policy.State)
	setErr, endErr, unsupported error
}

func (k *kernel) Set(s policy.State, _ []policy.Grant) error {
	if k.sets++; k.beforeSet != nil {
		k.beforeSet(s)
	}
	if k.setErr == nil {
		k.state = s
	}
	return k.setErr
}

func (k *kernel) Connections() ([]policy.Connection, error) {
	k.dumps++
	return slices.Collect(maps.Keys(k.tracked)), nil
}

func (k *kernel) Track(conns []policy.Connection) error {
	maps.Copy(k.tracked, setOf(conns))
	return nil
}

func (k *kernel) End(conns []policy.Connection) error {
	maps.DeleteFunc(k.tracked, func(c policy.Connection, _ bool) bool { return k.endErr == nil && slices.Contains(conns, c) })
	return k.endErr
}

func (k *kernel) Events() (events []policy.Event, lost uint64, err error) {
	events, k.events = k.events, nil
	return events, 0, nil
}

func (k *kernel) Attach(a overlay.Attachment) (string, error) {
	k.attachments = append(slices.DeleteFunc(k.attachments, func(b overlay.Attachment) bool { return slices.Equal(a.Addrs, b.Addrs) }), a)
	return "", nil
}

func (k *kernel) Detach(id string) error {
	k.attachments = slices.DeleteFunc(k.attachments, func(a overlay.Attachment) bool { return a.ID == id })
	return nil
}

func (k *kernel) Destroy(s sockdiag.Socket) error {
	k.sockets = slices.DeleteFunc(k.sockets, func(other sockdiag.Socket) bool { return other == s })
	return nil
}

func (k *kernel) Grant([]policy.Grant) error                     { return nil }
func (k *kernel) Attachments() []overlay.Attachment              { return k.attachments }
func (k *kernel) Namespace(uint32, netip.Addr) (*os.File, error) { return nil, nil }
func (k *kernel) Sockets() ([]sockdiag.Socket, error)            { return slices.Clone(k.sockets), nil }
func (k *kernel) Close()                                         {}

// rig is a node. Its container has the addresses 10.0.0.2 and 10.255.0.2.
type rig struct {
	kernel
	t     *testing.T
	e     *Enforcer
	saved policy.State
	seen  []Seen
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, kernel: kernel{tracked: map[policy.Connection]bool{}, attachments: []overlay.Attachment{}}}
	r.restart()
	r.e.Restore(policy.State{})
	return r
}

func (r *rig) restart() {
	r.e = New(Config{
		Filter: r, Overlay: r, Logger: slog.New(slog.DiscardHandler),
		Supported: func() error { return r.unsupported },
		Inherited: func() bool { return r.inherited },
		Sockets:   func(policy.Address) (Sockets, error) { return r, nil },
		Names:     func(*policy.Workload, netip.Addr) []string { return nil },
		Save:      func(s policy.State) error { r.saved = s; return nil },
		Record:    func(seen []Seen, _ uint64) { r.seen = append(r.seen, seen...) },
	})
}

func stateOf(workloads ...*policy.Workload) policy.State {
	return policy.State{IngressVNI: ingress, Gateways: []netip.Addr{netip.MustParseAddr("10.255.0.1")}, Workloads: workloads}
}

func (r *rig) set(workloads ...*policy.Workload) {
	r.t.Helper()
	r.e.Set(stateOf(workloads...))
	if err := r.e.Settle(); err != nil {
		r.t.Fatal(err)
	}
}

// local returns a service with a task on the node. An empty list of rules leaves the side open.
func (r *rig) local(name, from, to string) *policy.Workload {
	side := func(text string, parse func(string) ([]policy.Rule, error)) policy.Side {
		rules, err := parse(text)
		if err != nil && text != "" {
			r.t.Fatal(err)
		}
		return policy.Side{Closed: text != "", Rules: rules}
	}
	w := remote(name, name, "10.0.0.2")
	w.Addresses[0].Local = true
	w.Addresses = append(w.Addresses, policy.Address{VNI: ingress, Addr: netip.MustParseAddr("10.255.0.2"), Task: name, Local: true})
	w.Policy = policy.Policy{From: side(from, policy.ParseFrom), To: side(to, policy.ParseTo)}
	return w
}

func remote(name, task, addr string) *policy.Workload {
	return &policy.Workload{ID: name, Kind: policy.Service, Name: name, Addresses: []policy.Address{{VNI: user, Addr: netip.MustParseAddr(addr), Task: task}}}
}

func (r *rig) attach(task string) error {
	_, err := r.e.Attach(overlay.Attachment{ID: task, TaskID: task, VNI: user, Addrs: []netip.Prefix{netip.MustParsePrefix("10.0.0.2/24")}})
	return err
}

// dial opens a connection from the container. The filter tracks it if it has a policy.
func (r *rig) dial(own, other string) policy.Connection { return r.open(own, other, false) }

func (r *rig) accept(own, other string) policy.Connection { return r.open(own, other, true) }

func (r *rig) open(own, other string, inbound bool) policy.Connection {
	c := policy.Connection{VNI: user, Protocol: policy.TCP, Source: netip.MustParseAddrPort(own), Destination: netip.MustParseAddrPort(other)}
	if c.Source.Addr().As4()[1] == 255 {
		c.VNI = ingress
	}
	if inbound {
		c = reverse(c)
	}
	r.sockets = append(r.sockets, socketOf(c))
	if underPolicy(policy.NewIndex(r.state), c) {
		r.tracked[c] = true
	}
	return c
}

func socketOf(c policy.Connection) sockdiag.Socket {
	if c.Inbound {
		c = reverse(c)
	}
	return sockdiag.Socket{Protocol: uint8(c.Protocol), Local: c.Source, Remote: c.Destination}
}

// want checks whether connections are tracked and have their sockets.
func (r *rig) want(open bool, conns ...policy.Connection) {
	r.t.Helper()
	for _, c := range conns {
		if socket := slices.Contains(r.sockets, socketOf(c)); socket != open || r.tracked[c] != open {
			r.t.Errorf("%v: socket %t, tracked %t, want %t", c, socket, r.tracked[c], open)
		}
	}
}

func (r *rig) wantOwner(addr, name string) {
	r.t.Helper()
	got := ""
	if w := policy.NewIndex(r.state).Owner(user, netip.MustParseAddr(addr)); w != nil {
		got = w.Name
	}
	if got != name {
		r.t.Errorf("%s belongs to %q, want %q", addr, got, name)
	}
}
