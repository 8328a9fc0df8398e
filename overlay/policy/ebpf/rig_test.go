package ebpf

import (
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/need"
)

// fate is what a stage does with a packet.
type fate string

const (
	passed  fate = "passed"
	dropped fate = "dropped"
	refused fate = "refused"
)

// Slots of hook.h, and results of programs.
const (
	slotForward, slotOut, slotIn, slotHandOver, slotSendBack uint32 = 4, 9, 10, 11, 12

	resultShot, resultRedirect, resultNext = 2, 7, 100
)

const ingress, network = 1, 2

// rig runs the stages on single packets, which are never sent. It is a Pipeline whose other stages only return.
type rig struct {
	*Filter
	t      testing.TB
	path   string
	stages *ebpf.Map
	// out and in are the programs in the policy stages.
	out, in *ebpf.Program
}

func newRig(t testing.TB) *rig {
	t.Helper()
	need.Root(t)
	dir := t.TempDir()
	r := &rig{t: t, path: filepath.Join(dir, "stages")}
	r.must(datapath.Mount(dir))
	t.Cleanup(func() { unix.Unmount(dir, 0) })
	spec, err := loadPolicy()
	r.must(err)
	r.stages, err = ebpf.NewMap(spec.Maps[policyMapMeshStages])
	r.must(err)
	r.must(r.stages.Pin(r.path))
	for slot, result := range map[uint32]int32{slotForward: resultNext, slotHandOver: resultNext, slotSendBack: resultRedirect} {
		p, err := ebpf.NewProgram(&ebpf.ProgramSpec{
			Type: ebpf.SchedCLS, License: "GPL", Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, result), asm.Return()},
		})
		r.must(err)
		r.must(r.stages.Put(slot, p))
		p.Close()
	}
	r.Filter = New(r, 1<<16, slog.Default())
	t.Cleanup(func() { r.Close(); r.stages.Close(); r.out.Close(); r.in.Close() })
	return r
}

// Set also waits for the sweep that it may start. Beside packets, a sweep corrects the counts only roughly, and tests expect exact ones.
func (r *rig) Set(s policy.State, grants []policy.Grant) error {
	err := r.Filter.Set(s, grants)
	r.sweeping.Lock()
	defer r.sweeping.Unlock()
	return err
}

func (r *rig) HooksPath() string { return r.path }

func (r *rig) SetPolicyStages(out, in int) error {
	r.must(r.stages.Put(slotOut, uint32(out)))
	r.must(r.stages.Put(slotIn, uint32(in)))
	r.must(r.stages.Lookup(slotOut, &r.out))
	return r.stages.Lookup(slotIn, &r.in)
}

func (r *rig) ClearPolicyStages() error {
	r.must(r.stages.Delete(slotOut))
	return r.stages.Delete(slotIn)
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// change changes the programs and maps that the filter loads next.
func (r *rig) change(f func(*ebpf.CollectionSpec)) {
	spec, err := loadPolicy()
	r.must(err)
	f(spec)
	r.spec = func() (*ebpf.CollectionSpec, error) { return spec, nil }
}

func (r *rig) run(p packet, repeat int) fate {
	program := r.out
	if p.Inbound {
		program = r.in
	}
	skb := [17]uint32{9: p.device, 12: p.VNI << 8} // up to cb
	result, err := program.Run(&ebpf.RunOptions{Data: p.frame(), Context: &skb, Repeat: uint32(repeat)})
	r.must(err)
	return map[uint32]fate{resultShot: dropped, resultRedirect: refused, resultNext: passed}[result]
}

func (r *rig) want(want fate, what string, packets ...packet) {
	r.t.Helper()
	for _, p := range packets {
		if got := r.run(p, 1); got != want {
			r.t.Fatalf("%s: %s, want %s: %+v", what, got, want, p.Connection)
		}
	}
}

// connect makes a TCP handshake. Both ends begin with the sequence number zero.
func (r *rig) connect(p packet) {
	r.t.Helper()
	r.want(passed, "handshake", p, p.back().tcp(syn|ack, 0, 1), p.tcp(ack, 1, 1))
}

func (r *rig) wantTracked(n int) {
	r.t.Helper()
	r.must(r.Sweep())
	connections, err := r.Connections()
	r.must(err)
	if len(connections) != n {
		r.t.Fatalf("want %d connections, got %v", n, connections)
	}
}

// age makes all connections older.
func (r *rig) age(seconds uint32) {
	flows, err := r.kernel.flows.All()
	r.must(err)
	for k, v := range flows {
		v.Seen -= seconds
		r.must(r.kernel.flows.Put(k, v))
	}
}

// Numbers of hosts. The service web runs here, and db and cache on another node.
const gateway, web, db, cache, stranger = 1, 2, 3, 4, 200

// family is an IP version.
type family int

func (f family) addr(vni uint32, host byte) netip.Addr {
	if f == 4 {
		return netip.AddrFrom4([4]byte{10, 0, byte(vni), host})
	}
	return netip.AddrFrom16([16]byte{0xfd, 7: byte(vni), 15: host})
}

// out returns the first packet of a connection from web.
func (f family) out(vni uint32, protocol policy.Protocol, to byte, port uint16) packet {
	return packet{flags: syn, Connection: policy.Connection{
		VNI: vni, Protocol: protocol, Source: netip.AddrPortFrom(f.addr(vni, web), 40000), Destination: netip.AddrPortFrom(f.addr(vni, to), port),
	}}
}

// in returns the first packet of a connection to web.
func (f family) in(vni uint32, protocol policy.Protocol, from byte, port uint16) packet {
	p := f.out(vni, protocol, web, port)
	p.Source, p.Inbound = netip.AddrPortFrom(f.addr(vni, from), 40000), true
	return p
}

func workload(name string, host byte, p policy.Policy) *policy.Workload {
	w := &policy.Workload{ID: "id-" + name, Kind: policy.Service, Name: name, Policy: p}
	for _, f := range []family{4, 6} {
		w.Addresses = append(w.Addresses, policy.Address{VNI: network, Addr: f.addr(network, host), Local: host == web})
		if host == web {
			w.Addresses = append(w.Addresses, policy.Address{VNI: ingress, Addr: f.addr(ingress, host), Local: true})
		}
	}
	return w
}

func stateOf(ofWeb, ofDB policy.Policy) policy.State {
	return policy.State{
		IngressVNI: ingress, Gateways: []netip.Addr{family(4).addr(ingress, gateway), family(6).addr(ingress, gateway)},
		Workloads: []*policy.Workload{workload("cache", cache, policy.Policy{}), workload("db", db, ofDB), workload("web", web, ofWeb)},
	}
}

// labels returns the policy of two labels.
func (r *rig) labels(from, to string) policy.Policy {
	r.t.Helper()
	in, err := policy.ParseFrom(from)
	r.must(err)
	out, err := policy.ParseTo(to)
	r.must(err)
	return policy.Policy{From: policy.Side{Closed: true, Rules: in}, To: policy.Side{Closed: true, Rules: out}}
}

// allow sets the labels of web.
func (r *rig) allow(from, to string) {
	r.t.Helper()
	r.must(r.Set(stateOf(r.labels(from, to), policy.Policy{}), nil))
}
