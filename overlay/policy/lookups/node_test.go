package lookups

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/policy"
)

var client = netip.MustParseAddr("10.255.0.2")

// kernel is a filter that only holds grants and connections.
type kernel struct {
	policy.Filter
	grants      []policy.Grant
	connections []policy.Connection
	err         error
}

func (k *kernel) Set(_ policy.State, grants []policy.Grant) error {
	k.grants = nil
	return k.Grant(grants)
}

func (k *kernel) Grant(grants []policy.Grant) error {
	if k.err == nil {
		k.grants = append(k.grants, grants...)
	}
	return k.err
}

func (k *kernel) Connections() ([]policy.Connection, error) { return k.connections, nil }

func (k *kernel) connect(addr string) {
	k.connections = append(k.connections, policy.Connection{
		VNI: 1, Protocol: policy.TCP, Source: netip.AddrPortFrom(client, 40000), Destination: netip.MustParseAddrPort(addr + ":443"),
	})
}

func (k *kernel) open() (all []string) {
	for _, g := range k.grants {
		all = append(all, fmt.Sprintf("%s:%d", g.Addr, g.Ports.First))
	}
	slices.Sort(all)
	return all
}

// node is a table with one task.
type node struct {
	*Table
	t       *testing.T
	fake    *kernel
	wrapped policy.Filter
	audit   bool
}

func newNode(t *testing.T) *node {
	n := openNode(t, t.TempDir())
	n.assign(Task{ID: "task"})
	n.wrapped.Set(policy.State{}, nil)
	return n
}

func openNode(t *testing.T, dir string) *node {
	table, complete := Open(Config{
		Dir: dir, Search: func() []string { return []string{"one.test.", "two.test"} },
		Inside: func(_ netip.Addr, name string) bool { return name == "web" },
	})
	if !complete {
		t.Fatal("the saved lookups are incomplete")
	}
	fake := new(kernel)
	return &node{Table: table, t: t, fake: fake, wrapped: table.Wrap(fake)}
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) assign(task Task) {
	task.Clients = []netip.Addr{client}
	n.must(n.SetTasks([]Task{task}))
}

func (n *node) stateOf(task, label string) policy.State {
	rules, err := policy.ParseTo(label)
	n.must(err)
	return policy.State{IngressVNI: 1, Workloads: []*policy.Workload{{
		ID: "service", Policy: policy.Policy{To: policy.Side{Closed: true, Rules: rules}, Audit: n.audit},
		Addresses: []policy.Address{{VNI: 1, Addr: client, Task: task, Local: true}},
	}}}
}

func (n *node) allow(label string) { n.must(n.wrapped.Set(n.stateOf("task", label), nil)) }

// resolve gives the task an answer with addresses and aliases.
func (n *node) resolve(name string, values ...string) error {
	var addrs []netip.Addr
	var aliases []string
	for _, v := range values {
		if addr, err := netip.ParseAddr(v); err == nil {
			addrs = append(addrs, addr)
		} else {
			aliases = append(aliases, v)
		}
	}
	return n.Resolved(n.t.Context(), client, name, 1, addrs, aliases, time.Minute)
}

func (n *node) wantOpen(want string) {
	n.t.Helper()
	if got := strings.Join(n.fake.open(), " "); got != want {
		n.t.Errorf("granted: %q, want %q", got, want)
	}
}

func (n *node) wantAllowed(want bool, names ...string) {
	n.t.Helper()
	for _, name := range names {
		if got, _ := n.Allows(client, name); got != want {
			n.t.Errorf("%q allowed: %v, want %v", name, got, want)
		}
	}
}
