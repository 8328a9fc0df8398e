package ebpf

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/ipvs"
)

// This measures the overhead for packets that are not balanced, which are nearly all packets.
func BenchmarkUnbalancedPackets(b *testing.B) {
	r := newRig(b)
	r.set(publishedState(nodeA, ipvs.TCP, backend(task)))
	for what, c := range map[string]struct {
		p *ebpf.Program
		f frame
	}{
		"underlay, unpublished": {r.b.objects.BalanceUnderlay, tcp(client, nodeA+":22", ack)},
		"underlay, other proto": {r.b.objects.BalanceUnderlay, udp(client, nodeA+":4789", "x")},
		"container, direct TCP": {r.b.objects.BalanceContainer, tcp("10.1.0.9:1", "10.1.0.2:2", ack)},
		"container, direct UDP": {r.b.objects.BalanceContainer, udp("10.1.0.9:1", "10.1.0.2:2", "x")},
		"tunnel, direct TCP":    {r.b.objects.BalanceTunnel, tcp("10.1.0.9:1", "10.1.0.2:2", ack)},
	} {
		b.Run(what, func(b *testing.B) {
			if _, _, err := c.p.Benchmark(c.f.bytes(), b.N, b.ResetTimer); err != nil {
				b.Fatal(err)
			}
		})
	}
}

// Each start of meshd loads the programs, and verification time grows with the instructions that the verifier processes. An inlined loop
// that many code paths reach multiplies their number.
func TestCostOfLoading(t *testing.T) {
	newBPFFS(t) // skips without root
	for _, load := range []func() (*ebpf.CollectionSpec, error){loadBalance, loadLocal} {
		spec, err := load()
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range spec.Maps {
			m.Pinning = ebpf.PinNone
		}
		c, err := ebpf.NewCollectionWithOptions(spec, ebpf.CollectionOptions{Programs: ebpf.ProgramOptions{LogLevel: ebpf.LogLevelStats}})
		if err != nil {
			t.Fatal(err)
		}
		for name, p := range c.Programs {
			var followed int
			_, stats, _ := strings.Cut(p.VerifierLog, "processed ")
			if _, err := fmt.Sscan(stats, &followed); err != nil {
				t.Fatalf("%s: %v in %q", name, err, p.VerifierLog)
			}
			if followed > 50_000 {
				t.Errorf("%s: the verifier follows %d instructions", name, followed)
			}
		}
		c.Close()
	}
}
