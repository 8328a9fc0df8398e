package datapath

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/meshd/meshd/test/support/eventually"
)

// Verdicts of tc, and of the stubs for stages.
const (
	passed, dropped, redirected = -1, 2, 7
	atOut, atIn, atBalancer     = 100, 101, 102
)

const fin, syn, rst, ack = 0x01, 0x02, 0x04, 0x10

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// stub returns a program that ends with a verdict after the given instructions.
func stub(t *testing.T, verdict int32, before ...asm.Instruction) *ebpf.Program {
	t.Helper()
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Type: ebpf.SchedCLS, License: "GPL", Instructions: append(before, asm.Mov.Imm(asm.R0, verdict), asm.Return()),
	})
	check(t, err)
	t.Cleanup(func() { p.Close() })
	return p
}

// passTo returns a stage that passes all packets to a slot, and lets the overlay keep its decision (MESH_PLAIN).
func passTo(t *testing.T, d *Datapath, slot uint32) *ebpf.Program {
	t.Helper()
	const cb, plain = 48, 5
	return stub(t, dropped,
		asm.Mov.Imm(asm.R2, 1<<8|plain), asm.StoreMem(asm.R1, cb, asm.R2, asm.Word),
		asm.LoadMapPtr(asm.R2, d.obj.MeshStages.FD()), asm.Mov.Imm(asm.R3, int32(slot)), asm.FnTailCall.Call())
}

// addContainers adds the two ends of expect's packets. Test runs of programs use the device 1.
func addContainers(t *testing.T, d *Datapath) {
	t.Helper()
	check(t, d.Ifaces.Put(1, NewIface(1, false, MAC{2}, []netip.Prefix{netip.MustParsePrefix("10.0.1.2/24")})))
	check(t, d.Endpoints.Put(EndpointKey{VNI: 1, Addr: AddrOf(netip.MustParseAddr("10.0.1.3"))}, LocalEndpoint(2, MAC{6})))
}

// expect checks the verdict about a TCP packet.
func expect(t *testing.T, what string, p *ebpf.Program, flags byte, want int32) {
	t.Helper()
	if got := verdictOf(t, p, flags); got != want {
		t.Errorf("%s, flags %#x: verdict %d, want %d", what, flags, got, want)
	}
}

func verdictOf(t *testing.T, p *ebpf.Program, flags byte) int32 {
	t.Helper()
	got, err := p.Run(&ebpf.RunOptions{Data: slices.Concat(
		[]byte{2, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 8, 0},
		[]byte{0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6, 0, 0, 10, 0, 1, 2, 10, 0, 1, 3},
		[]byte{200, 0, 0, 80, 12: 5 << 4, flags, 19: 0},
	)})
	check(t, err)
	return int32(got)
}

func reload(t *testing.T, d *Datapath) *Datapath {
	t.Helper()
	check(t, d.Close())
	d, err := Load(d.dir)
	check(t, err)
	t.Cleanup(func() { d.Close() })
	return d
}

func TestPolicyStages(t *testing.T) {
	d, _ := loaded(t)
	defer d.Close()
	addContainers(t, d)
	both := func(what string, ofContainer, ofStack int32) {
		t.Helper()
		expect(t, what+", from a container", d.obj.FromContainer, syn, ofContainer)
		expect(t, what+", from the stack", d.obj.FromStack, syn, ofStack)
	}
	out, in := stub(t, atOut).FD(), stub(t, atIn).FD()
	passOut, passIn := passTo(t, d, slotForwardContainer).FD(), passTo(t, d, slotHandOver).FD()

	check(t, d.PutPolicy(out, in))
	both("not required", redirected, passed)
	check(t, d.RequirePolicy(true))
	both("required", atOut, atIn)
	check(t, d.PutPolicy(passOut, in))
	both("after the first stage", atIn, atIn)
	check(t, d.PutPolicy(passOut, passIn))
	both("after both stages", redirected, passed)

	for _, flags := range []byte{syn, fin | ack, rst} {
		expect(t, "a packet whose decision is kept", d.obj.FromContainer, ack, redirected)
		check(t, d.PutPolicy(out, passIn))
		expect(t, "despite a kept decision", d.obj.FromContainer, flags, atOut)
		expect(t, "the packet after that", d.obj.FromContainer, ack, atOut)
		check(t, d.PutPolicy(passOut, passIn))
	}

	check(t, d.obj.MeshStages.Delete(slotPolicyIn))
	both("without the second stage", dropped, dropped)
	check(t, d.PutPolicy(passOut, passIn))
	check(t, d.obj.MeshStages.Delete(slotPolicyOut))
	both("without the first stage", dropped, passed)
	drops, err := d.Drops()
	check(t, err)
	if n := drops["no-stage"]; n != 3 {
		t.Errorf("counted %d packets without a stage, want 3", n)
	}
}

func TestLastPacketsPassOnlyPolicy(t *testing.T) {
	d, _ := loaded(t)
	defer d.Close()
	addContainers(t, d)
	// The second stage stops the packets that have not got MESH_PLAIN from the balancer: it computes an empty slot for them.
	const cb, plain = 48, 5
	in := stub(t, atIn, asm.LoadMem(asm.R3, asm.R1, cb, asm.Word), asm.And.Imm(asm.R3, plain), asm.Mul.Imm(asm.R3, -10),
		asm.Add.Imm(asm.R3, 10*plain+int32(slotHandOver)), asm.LoadMapPtr(asm.R2, d.obj.MeshStages.FD()), asm.FnTailCall.Call())
	check(t, d.PutPolicy(passTo(t, d, slotResume).FD(), in.FD()))
	check(t, d.RequirePolicy(true))
	eventually.True(t, "a FIN and the next packet skip the balancer, but not policy", func() bool {
		var got []int32
		for _, flags := range []byte{syn, ack, fin | ack, ack} { // a decision lasts for a moment, on one processor
			got = append(got, verdictOf(t, d.obj.FromContainer, flags))
		}
		return slices.Equal(got, []int32{redirected, redirected, atIn, atIn})
	})
}

func TestPolicySurvivesAnotherLayout(t *testing.T) {
	d, dir := loaded(t)
	check(t, d.PutPolicy(stub(t, atOut).FD(), stub(t, atIn).FD()))
	check(t, d.RequirePolicy(true))
	check(t, os.Rename(filepath.Join(dir, overlayMapMeshPeers), filepath.Join(dir, overlayMapMeshIfaces)))
	d = reload(t, d)
	addContainers(t, d)
	expect(t, "from a container", d.obj.FromContainer, syn, atOut)
	expect(t, "from the stack", d.obj.FromStack, syn, atIn)
}
