package floating

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/floating/announce"
	"github.com/meshd/meshd/overlay/floating/elect"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// parts stands in for the data plane and the Carrier.
type parts struct {
	interfaces        []plan.Interface
	holders           map[netip.Addr]string
	applied, draining bool
}

func (p *parts) SetFloating(i []plan.Interface)                    { p.interfaces = i }
func (p *parts) SetHolders(h map[netip.Addr]string)                { p.holders = h }
func (p *parts) SetMoved([]netip.Addr)                             {}
func (p *parts) Serves(netip.Addr) (bool, bool)                    { return p.applied && len(p.interfaces) > 0, p.applied }
func (p *parts) Prepare(context.Context, netip.Addr, string) error { return nil }
func (p *parts) Abort(netip.Addr)                                  { p.draining = false }
func (p *parts) Take(netip.Addr)                                   {}
func (p *parts) Release(_ netip.Addr, to string)                   { p.draining = to != "" }
func (p *parts) Draining(netip.Addr) bool                          { return p.draining }

// rig runs the steps of a Controller in a network namespace. The test takes the place of the election.
type rig struct {
	*testing.T
	dir   string
	addr  floating.Address
	parts *parts
	loop  *loop
}

func newRig(t *testing.T) *rig {
	need.Network(t)
	r := &rig{T: t, dir: t.TempDir(), addr: floating.Address{ID: "id", Addr: netip.MustParseAddr("192.0.2.10"), Candidates: []string{"self"}}}
	runtime.LockOSThread() // never unlocked: the thread ends with the test
	r.ok(unix.Unshare(unix.CLONE_NEWNET))
	r.ok(exec.Command("sh", "-ec", "ip link add eth0 up type veth peer far; ip link set far up; ip address add 192.0.2.1/24 dev eth0").Run())
	r.start("self")
	r.learn(r.addr)
	eventually.True(t, "the device has a carrier", func() bool { return r.link().Sense(r.addr).Problem == "" })
	return r
}

func (r *rig) ok(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) start(nodeID string) {
	r.parts = &parts{}
	m := Machine{File: filepath.Join(r.dir, "state"), Hooks: HookDir(r.dir), Dataplane: r.parts}
	r.loop = &loop{
		Controller: NewController(Config{Machine: m, NodeID: nodeID, Carrier: r.parts, Logger: slog.Default()}), file: stateFile{path: m.File},
	}
	r.Cleanup(r.loop.host.Close)
}

func (r *rig) link() link { return link{r.loop.Controller} }

func (r *rig) learn(addrs ...floating.Address) {
	r.loop.Learn(agent.View{Nodes: []protocol.Node{{ID: "self"}}, GossipKeys: [][]byte{{1}}, Settings: protocol.Settings{Floating: addrs}})
	r.ok(r.loop.step())
}

func (r *rig) elect(holder string) floating.Status {
	r.loop.elected([]elect.State{{Status: floating.Status{ID: r.addr.ID, Claim: floating.Ownership{Node: holder}, Holds: holder == "self"}}})
	r.ok(r.loop.step())
	return r.loop.statuses[0]
}

func (r *rig) take() {
	r.parts.applied = true
	r.ok(r.link().Take(r.Context(), r.addr, ""))
	r.elect("self")
}

func (r *rig) want(mode announce.Mode) {
	r.Helper()
	r.ok(r.loop.step())
	if modes, err := announce.Modes(); err != nil || modes[r.addr.Addr] != mode {
		r.Fatalf("the kernel has %v (%v), want mode %d", modes, err, mode)
	}
	own, err := machine.PublishedInterfaces()
	if err != nil || len(own) != 1 || fmt.Sprint(own[0].Addrs, own[0].Subnets) != "[192.0.2.1] [192.0.2.0/24]" {
		r.Errorf("the machine's own addresses are %v (%v), want no floating one", own, err)
	}
}

func TestRestartWithoutManager(t *testing.T) {
	r := newRig(t)
	if !r.link().Sense(r.addr).Unready {
		t.Error("the node is ready before its data plane")
	}
	r.take()
	r.start("self")
	if g := r.loop.Gossip(); len(g.Nodes) != 1 || len(g.GossipKeys) != 1 || len(r.parts.interfaces) != 1 || r.parts.holders[r.addr.Addr] != "self" {
		t.Errorf("gossip has %+v and the data plane %+v, want the earlier state", g, r.parts)
	}
	r.want(announce.Answering)
	if r.link().Sense(r.addr).Unready || !r.loop.statuses[0].Holds {
		t.Error("the node does not go on as the holder")
	}

	r.ok(announce.Clean()) // the lease has expired
	r.start("self")
	if r.want(announce.Absent); r.loop.statuses[0].Holds {
		t.Error("the node claims an address that its kernel has lost")
	}

	r.take()
	r.start("member of another swarm")
	r.want(announce.Absent)
}

func TestFailedChangeOfTheDataPlane(t *testing.T) {
	r := newRig(t)
	r.take()
	r.parts.interfaces = nil
	if s := r.link().Sense(r.addr); s.Unready || !s.Outdated {
		t.Errorf("%+v, want it outdated but ready", s)
	}
}

func TestDrainAndRemove(t *testing.T) {
	r := newRig(t)
	r.take()
	r.addr.Candidates = []string{"other"}
	r.learn(r.addr)
	r.ok(r.link().Release(t.Context(), r.addr, "other"))
	if s := r.elect("other"); !s.Draining || len(r.parts.interfaces) != 1 {
		t.Errorf("status %+v, data plane %+v; want both to keep the connections", s, r.parts)
	}
	r.start("self")
	r.parts.draining = true
	r.want(announce.Silent)
	r.parts.draining = false
	r.want(announce.Absent)

	r.take()
	r.learn()
	r.want(announce.Absent)
	if files, _ := os.ReadDir(r.dir); len(files)+len(r.parts.interfaces) > 0 {
		t.Errorf("left behind: %v, %v", files, r.parts.interfaces)
	}
}

func TestProblemsOfOtherNodesThanCandidates(t *testing.T) {
	r := newRig(t)
	for problem, a := range map[string]floating.Address{
		"not installed":      {ID: "a", Addr: r.addr.Addr, Hook: "cloud"},
		"no interface":       {ID: "b", Addr: netip.MustParseAddr("198.51.100.1")},
		"already configured": {ID: "own", Addr: netip.MustParseAddr("192.0.2.1")},
	} {
		r.addr = a
		r.learn(a)
		if s := r.elect(""); !strings.Contains(s.Problem, problem) || s.InUse != (a.ID == "own") || len(r.parts.interfaces) > 0 {
			t.Errorf("status %+v, data plane %+v; want only the problem %q", s, r.parts, problem)
		}
	}
}
