package ebpf

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
)

func benchState() ipvs.State {
	s := vipState(backend("10.1.0.2"), backend("10.1.0.3"))
	s.Services = append(s.Services, publishedState(nodeA, ipvs.TCP, backend(task)).Services...)
	return s
}

// BenchmarkPacket measures one packet of a known connection in each program, and one that is not balanced.
func BenchmarkPacket(b *testing.B) {
	r := newRigOf(b, ModeAuto, 65536)
	r.set(benchState())
	const inner = "10.1.0.9:40000"
	to := r.container(net1, tcp(inner, vip+":80", syn)).dst.String()
	r.tunnel(net1, nodeB, tcp(to, inner, syn|ack))
	r.underlay(tcp(client, nodeA+":8080", syn))
	r.tunnel(mesh, nodeB, tcp(task, client, syn|ack))
	o := r.b.objects
	for _, c := range []struct {
		name string
		p    *ebpf.Program
		vni  uint32
		f    frame
	}{
		{"vip/request", o.BalanceContainer, net1, tcp(inner, vip+":80", ack)},
		{"vip/response", o.BalanceTunnel, net1, tcp(to, inner, ack)},
		{"published/request", o.BalanceUnderlay, 0, tcp(client, nodeA+":8080", ack)},
		{"direct/container", o.BalanceContainer, net1, tcp("10.1.0.9:1", "10.1.0.2:2", ack)},
		{"direct/tunnel", o.BalanceTunnel, net1, tcp("10.1.0.9:1", "10.1.0.2:2", ack)},
		{"direct/underlay", o.BalanceUnderlay, 0, tcp(client, nodeA+":22", ack)},
	} {
		b.Run(c.name, func(b *testing.B) {
			// The programs modify the packet, so the kernel cannot repeat the run with it.
			opts := &ebpf.RunOptions{Data: c.f.bytes(), Context: buff{Ifindex: 1, CB: [5]uint32{c.vni << 8}}}
			stop := programTime(b, c.p)
			for b.Loop() {
				if _, err := c.p.Run(opts); err != nil {
					b.Fatal(err)
				}
			}
			stop()
		})
	}
}

// BenchmarkConnection measures the first three packets of a new connection, with many clients and with a single one.
func BenchmarkConnection(b *testing.B) {
	for _, c := range []struct {
		name    string
		clients int
	}{{"many clients", 1 << 16}, {"one client", 1}} {
		b.Run(c.name, func(b *testing.B) {
			r := newRigOf(b, ModeAuto, 65536)
			r.set(benchState())
			stop := programTime(b, r.b.objects.BalanceContainer, r.b.objects.BalanceTunnel)
			n, first := 0, netip.MustParseAddr("10.2.0.0").As4()
			for b.Loop() {
				i := n % c.clients
				n++
				a := netip.AddrFrom4([4]byte{first[0], first[1], byte(i >> 8), byte(i)})
				from := fmt.Sprintf("%v:%d", a, 1024+n%60000)
				to := r.container(net1, tcp(from, vip+":80", syn)).dst.String()
				r.tunnel(net1, nodeB, tcp(to, from, syn|ack))
				r.container(net1, tcp(from, vip+":80", ack))
			}
			stop()
		})
	}
}

// programTime reports the run time of the programs until the returned function is called. It excludes system call overhead.
func programTime(b *testing.B, programs ...*ebpf.Program) (stop func()) {
	b.Helper()
	on, err := ebpf.EnableStats(unix.BPF_STATS_RUN_TIME)
	if err != nil {
		b.Fatal(err)
	}
	total := func() (d time.Duration) {
		for _, p := range programs {
			s, err := p.Stats()
			if err != nil {
				b.Fatal(err)
			}
			d += s.Runtime
		}
		return d
	}
	before := total()
	return func() {
		b.ReportMetric(float64(total()-before)/float64(b.N), "program-ns/op")
		on.Close()
	}
}

// BenchmarkLoad measures loading all programs, as at each start. cpu-ms/op is the CPU time.
func BenchmarkLoad(b *testing.B) {
	r := newRigOf(b, ModeAuto, 65536)
	before := cpuTime(b)
	for b.Loop() {
		r.restart()
	}
	b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/1000/float64(b.N), "cpu-ms/op")
}

func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkSocket measures the translation of a VIP when a container's socket connects.
func BenchmarkSocket(b *testing.B) {
	r := newRigOf(b, ModeAuto, 65536)
	state := vipState(backend("127.0.0.2"))
	container := ipvs.ClientAddr{VNI: net1, Addr: netip.MustParseAddr("10.1.0.9")}
	state.Clients = []ipvs.Client{{Addrs: []ipvs.ClientAddr{container}}}
	r.set(state)
	r.inContainer(container, func() error {
		to := &unix.SockaddrInet4{Port: 80, Addr: netip.MustParseAddr(vip).As4()}
		stop := programTime(b, r.b.objects.local.LocalConnect4)
		defer stop()
		for b.Loop() {
			fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return err
			}
			if err := unix.Connect(fd, to); !errors.Is(err, unix.ECONNREFUSED) {
				return fmt.Errorf("connect: %w", err)
			}
			if err := unix.Close(fd); err != nil {
				return err
			}
		}
		return nil
	})
}
