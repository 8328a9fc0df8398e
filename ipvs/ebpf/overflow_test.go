package ebpf

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/ipvs"
)

// The tests here show what clients see when a map has to hold twice as much as it can.

// overflow tries to add twice as many entries as a map holds, with keys that no packet has.
func (r *rig) overflow(m *ebpf.Map) {
	key, value := make([]byte, m.KeySize()), any(make([]byte, m.ValueSize()))
	if m.Type() == ebpf.PerCPUHash {
		values := make([][]byte, ebpf.MustPossibleCPU())
		for i := range values {
			values[i] = make([]byte, m.ValueSize())
		}
		value = values
	}
	for i := range 2 * m.MaxEntries() {
		putNative(key, 1<<30+i)
		if err := m.Put(key, value); i < m.MaxEntries() {
			r.must(err)
		}
	}
}

func TestOverflowOfStatisticsSparesConnections(t *testing.T) {
	p := newPair(t)
	o := p.a.b.objects
	for _, m := range []*ebpf.Map{o.Counters, o.Refusals, o.Uses, o.Workers, o.Judged, o.Known, o.Strangers} {
		p.a.overflow(m)
	}
	for i, w := range ways {
		c := p.conn(w, 1, 1)
		p.a.want("a connection", c.open() && c.say(byServer))
		p.a.want("it to count", p.a.openTCP() == i+1)
	}
}

func TestOverflowOfAffinitiesKeepsClientsWithTheirBackends(t *testing.T) {
	r := newRig(t)
	state := publishedState(nodeA, ipvs.UDP, backend("10.1.0.2"), backend("10.1.0.3"), backend("10.1.0.4"))
	state.Services[0].Affinity = time.Hour
	r.set(state)
	call := func(host int, port uint16) netip.AddrPort {
		from := netip.AddrPortFrom(netip.AddrFrom4([4]byte{100, byte(64 + host>>16), byte(host >> 8), byte(host)}), port)
		return r.underlay(udp(from.String(), nodeA+":8080", "x")).dst
	}
	first := make([]netip.AddrPort, 2*r.b.objects.Unproven.MaxEntries())
	for host := range first {
		first[host] = call(host, 1)
	}
	r.sweep()
	for host := 0; host < len(first); host += 97 {
		if got := call(host, 2); got != first[host] {
			t.Fatalf("client %d has moved from %v to %v", host, first[host], got)
		}
	}
	later := r.b.newSweep()
	later.now += 3601
	r.must(later.run())
	if key, err := r.b.objects.Unproven.NextKeyBytes(nil); key != nil || err != nil {
		t.Errorf("want no affinity after its time, got %x, %v", key, err)
	}
}

func TestOverflowOfChangedPortsRefusesOnlyNewConnections(t *testing.T) {
	const nodeC = "192.0.2.3"
	r := newRigOf(t, ModeAuto, 1<<17)
	r.set(publishedState(nodeB, ipvs.TCP, backend(task)))
	size, seenAs := int(r.b.objects.Entered.MaxEntries()), map[string]string{}
	for i := range 2 * size {
		from := fmt.Sprintf("100.64.%d.%d:1", i>>8, i&255)
		is(t, "through A", r.tunnel(mesh, nodeA, tcp(from, task, syn)), tunnelled, from, task)
		if got := r.tunnel(mesh, nodeC, tcp(from, task, syn)); got.code != dropped {
			seenAs[from] = got.src.String()
		}
	}
	if table, err := r.b.Table(); err != nil || len(seenAs) != size || int(table.Refused) != size {
		t.Fatalf("want %d connections and as many refusals, got %d and %+v, %v", size, len(seenAs), table, err)
	}
	r.sweep()
	for from, seen := range seenAs {
		is(t, "through C", r.tunnel(mesh, nodeC, tcp(from, task, ack)), tunnelled, seen, task)
	}
	r.pass(conntable.IdleTime + 1)
	r.sweep()
	if key, err := r.b.objects.Entered.NextKeyBytes(nil); key != nil || err != nil {
		t.Errorf("want no port without its connection, got %x, %v", key, err)
	}
}

func TestOverflowOfSocketsSparesTCP(t *testing.T) {
	r := newRig(t)
	state, own := vipState(backend("127.0.0.2")), ipvs.ClientAddr{VNI: net1, Addr: ap("10.1.0.9:0").Addr()}
	state.Clients = []ipvs.Client{{Addrs: []ipvs.ClientAddr{own}}}
	r.set(state)
	r.overflow(r.b.objects.Sockets)
	r.inContainer(own, func() error {
		l, err := net.Listen("tcp4", "127.0.0.2:80")
		if err != nil {
			return err
		}
		defer l.Close()
		c, err := net.Dial("tcp4", vip+":80")
		if err != nil {
			return err
		}
		if got := c.RemoteAddr().String(); got != vip+":80" {
			t.Errorf("the peer is %s, want the virtual IP", got)
		}
		return c.Close()
	})
	later := r.b.newSweep()
	later.now += conntable.IdleTime + 1
	r.must(later.run())
	if key, err := r.b.objects.Sockets.NextKeyBytes(nil); key != nil || err != nil {
		t.Errorf("want no idle translations in a full map, got %x, %v", key, err)
	}
}
