package dataplane

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/programs/vm/qemu"
	"github.com/meshd/meshd/test/support/need"
)

var inGuests = flag.Bool("guests", false, "run the tests whose nodes are virtual machines")

// row is a path between two machines, and the card of each.
type row struct {
	path  path
	cards [2]qemu.Card
}

// pairing is two machines, and what is tried between them.
type pairing struct {
	kernels [2]string
	rows    []row
}

// withoutEBPF is the kernel on which nodes choose the driver bridge. It is always the second of a pairing.
const withoutEBPF = "5.10"

// matrix covers the pairs of kernel, processor, card and path, as TestMatrixCoversPairs checks. If both nodes have eBPF, the first row
// of a pairing also runs other tests of this suite.
func matrix() []pairing {
	virtio, plain, queues, e1000e, vmxnet3, vlan := qemu.Virtio, qemu.Plain, qemu.Queues, qemu.E1000E, qemu.VMXNet3, qemu.VLAN
	try := func(p path, first, second qemu.Card) row { return row{p, [2]qemu.Card{first, second}} }
	return []pairing{
		{[2]string{"6.1-unfixed", "6.12-generic"}, []row{
			try(tunnel, e1000e, plain),
			try(direct, vlan, virtio),
			try(wireGuard, vmxnet3, queues),
			try(byIPVS, virtio, e1000e),
			try(withBridge, queues, vmxnet3),
			try(tunnel, plain, vlan),
		}},
		{[2]string{"testing-generic", "6.1-generic"}, []row{
			try(direct, e1000e, vmxnet3),
			try(tunnel, queues, plain),
			try(wireGuard, vlan, virtio),
			try(byIPVS, vmxnet3, vlan),
			try(withBridge, plain, e1000e),
			try(direct, virtio, queues),
		}},
		{[2]string{"testing-arm64", "5.10-generic"}, []row{
			try(tunnel, queues, virtio),
			try(wireGuard, e1000e, plain),
			try(byIPVS, plain, queues),
			try(withBridge, vlan, e1000e),
			try(tunnel, vmxnet3, vlan),
			try(byIPVS, virtio, vmxnet3),
		}},
		{[2]string{"6.1-arm64", "6.12-arm64"}, []row{
			try(direct, plain, e1000e),
			try(withBridge, virtio, virtio),
		}},
	}
}

func TestMatrixCoversPairs(t *testing.T) {
	type pair [2]string
	covered := map[pair]bool{
		{withoutEBPF, string(direct)}: true, // it needs eBPF
		{withoutEBPF, "arm64"}:        true, // the package could not be downloaded
		{"6.1-unfixed", "arm64"}:      true, // unfix knows only the instructions of amd64
	}
	for _, p := range matrix() {
		for _, r := range p.rows {
			for i, kernel := range p.kernels {
				version := strings.TrimSuffix(strings.TrimSuffix(kernel, "-generic"), "-arm64")
				values := []string{version, qemu.Architecture(kernel), string(r.cards[i]), string(r.path)}
				for j, first := range values {
					for _, second := range values[j+1:] {
						covered[pair{first, second}] = true
					}
				}
			}
		}
	}
	dimensions := [][]string{{"6.12", "6.1", "6.1-unfixed", withoutEBPF, "testing"}, {"amd64", "arm64"}, names(qemu.Cards()), names(paths())}
	for i, dimension := range dimensions {
		for _, first := range dimension {
			for _, second := range slices.Concat(dimensions[i+1:]...) {
				if !covered[pair{first, second}] {
					t.Errorf("no row has %s with %s", first, second)
				}
			}
		}
	}
}

func names[S ~string](values []S) (all []string) {
	for _, v := range values {
		all = append(all, string(v))
	}
	return all
}

// The smallest case of TestMachines, which make test-full runs.
func TestUnfixedKernel(t *testing.T) {
	needGuests(t)
	guests := startGuests(t, [2]string{"6.1-unfixed", "6.12"}, []qemu.Card{qemu.Queues})
	l := newGuestLab(t, guests, [2]qemu.Card{qemu.Queues, qemu.Queues}, tunnel.env())
	defer l.blame()
	l.payloads(tunnel)
}

// The data plane works between machines with other kernels, network cards and processors.
func TestMachines(t *testing.T) {
	needGuests(t)
	for _, p := range matrix() {
		t.Run(strings.Join(p.kernels[:], ","), func(t *testing.T) {
			guests := startGuests(t, p.kernels, qemu.Cards())
			old := strings.HasPrefix(p.kernels[1], withoutEBPF)
			for i, row := range p.rows {
				t.Run(fmt.Sprintf("%s,%s,%s", row.path, row.cards[0], row.cards[1]), func(t *testing.T) {
					env := row.path.env()
					if old {
						env[1] = append(env[1], "DATAPLANE_TEST_DRIVER=auto")
					}
					l := newGuestLab(t, guests, row.cards, env)
					defer l.blame()
					l.share("payloads", func(_ *testing.T, l *lab) { l.payloads(row.path) })
					if i == 0 && !old {
						l.shareAcrossGuests()
					}
				})
			}
		})
	}
}

// shareAcrossGuests runs the tests of this suite that need no more of a node than commands and connections.
func (l *lab) shareAcrossGuests() {
	l.dual, l.dualUser = false, false
	l.share("published ports", testPublishedPortShowsTheClient)
	l.share("virtual IPs", testVIP)
	l.shareShortTests()
}

func needGuests(t *testing.T) {
	t.Helper()
	need.Root(t)
	if !*inGuests {
		t.Skip("make test-full and make test-long run this test in their steps kernels and hardware, and so does -guests")
	}
}
