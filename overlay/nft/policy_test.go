package nft

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/policy"
)

// Package test/dataplane compares the filter with policy.Decide.

// ownNamespace moves the test's goroutine, and the programs that it starts, to a new network namespace.
func ownNamespace(t testing.TB) {
	if os.Getuid() != 0 {
		t.Skip("SKIPPED: needs root for network namespaces")
	}
	runtime.LockOSThread() // the thread ends with the goroutine
	must(t, unix.Unshare(unix.CLONE_NEWNET))
	command(t, "ip", "link", "set", "lo", "up")
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func command(t testing.TB, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// services returns a state whose services have ten rules and ten tasks each. The first ones have a task on this node. Its address on the
// ingress network is 127.1.0.1 and so on, which the test can call.
func services(all, local int) policy.State {
	s := policy.State{IngressVNI: 1}
	for i := range all {
		w := &policy.Workload{ID: fmt.Sprintf("%04d", i), Kind: policy.Service, Name: fmt.Sprint(i)}
		w.Policy.From.Closed = true
		w.Policy.To = policy.Side{Closed: true, Rules: []policy.Rule{{Peer: policy.Peer{Kind: policy.Name, Name: "example.com"}}}}
		for j := range 10 {
			w.Addresses = append(w.Addresses, policy.Address{VNI: 2, Addr: netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), byte(j)}), Local: i < local && j == 0})
			w.Policy.From.Rules = append(w.Policy.From.Rules, policy.Rule{Peer: policy.Peer{Kind: policy.Service, Name: fmt.Sprint((7*i + j) % all)}})
		}
		if i < local {
			w.Addresses = append(w.Addresses, policy.Address{VNI: 1, Addr: netip.AddrFrom4([4]byte{127, 1, byte((i + 1) >> 8), byte(i + 1)}), Local: true})
		}
		s.Workloads = append(s.Workloads, w)
	}
	return s
}

// listing returns the sorted words of all rules and sets.
func listing(t *testing.T) []string {
	return slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(command(t, "nft", "list", "ruleset"), ",", " ")))
}

func TestPolicyIsRepaired(t *testing.T) {
	ownNamespace(t)
	must(t, CanEnforce())
	f, s := NewPolicyFilter(53), services(3, 2)
	must(t, f.Set(s, nil))
	want := listing(t)
	for _, damage := range []string{
		"flush ruleset",
		"flush table ip meshd_policy",
		"add table ip6 meshd_policy { flags dormant; }",
		"insert rule ip meshd_policy cross accept; flush map ip meshd_policy allow_from; add element ip meshd_policy nodes { 192.0.2.1 }",
		"delete table ip meshd_policy; add table ip meshd_policy; add set ip meshd_policy names { type inet_service; }",
		"delete chain ip meshd_policy cross",
	} {
		must(t, f.Set(s, nil)) // finds no difference
		command(t, "nft", damage)
		must(t, f.Set(s, nil))
		if !slices.Equal(listing(t), want) {
			t.Fatalf("%q is not repaired", damage)
		}
	}
	must(t, f.Set(services(4, 3), nil))
	command(t, "nft", "flush ruleset")
	if must(t, f.Set(s, nil)); !slices.Equal(listing(t), want) {
		t.Error("a change does not restore the tables")
	}
	must(t, NewPolicyFilter(53).Set(policy.State{}, nil))
	if left := listing(t); len(left) > 0 {
		t.Errorf("without a policy, there is still %v", left)
	}
}

// No change of the state replaces the table, and the next process changes nothing at all.
func TestPolicyIsUpdatedInPlace(t *testing.T) {
	ownNamespace(t)
	heading := func() string {
		line, _, _ := strings.Cut(command(t, "nft", "--handle", "list", "table", "ip", PolicyTable), "\n")
		return line
	}
	f := NewPolicyFilter(53)
	must(t, f.Set(services(3, 2), nil))
	first, want := heading(), listing(t)
	must(t, f.Set(services(100, 50), nil))
	must(t, f.Grant([]policy.Grant{{Workload: "0000", Addr: netip.MustParseAddr("192.0.2.1")}}))
	must(t, f.Set(services(3, 2), nil))
	if now := heading(); now != first || !slices.Equal(listing(t), want) {
		t.Errorf("%q has become %q, or has other content", first, now)
	}
	before, _ := generation()
	must(t, NewPolicyFilter(53).Set(services(3, 2), nil))
	if now, _ := generation(); now != before {
		t.Errorf("the next process has made %d transactions, want none", now-before)
	}
}

func TestWatchPolicy(t *testing.T) {
	ownNamespace(t)
	must(t, NewPolicyFilter(53).Set(services(1, 1), nil))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	calls := 0
	must(t, WatchPolicy(ctx, func() {
		if calls++; calls == 1 {
			command(t, "nft", "flush", "ruleset")
		} else {
			cancel()
		}
	}))
	if calls < 2 {
		t.Error("the deletion was not reported")
	}
}

func TestScanLeavesRoomForOtherEvents(t *testing.T) {
	ownNamespace(t)
	f := NewPolicyFilter(53)
	must(t, f.Set(services(2, 2), nil))
	c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer c.Close()
	const scanned, repeated = maxEvents + 1000, 3
	for port := range uint16(scanned) {
		c.WriteToUDPAddrPort(nil, netip.AddrPortFrom(netip.MustParseAddr("127.1.0.1"), port+1))
	}
	rare := policy.Event{Refused: true, Count: repeated, Connection: policy.Connection{
		VNI: 1, Protocol: policy.UDP, Source: netip.MustParseAddrPort("127.0.0.1:0"), Destination: netip.MustParseAddrPort("127.1.0.2:514"), Inbound: true,
	}}
	for range repeated {
		c.WriteToUDPAddrPort(nil, rare.Destination)
	}
	var events []policy.Event
	var total uint64
	for range 3 { // a list may be incomplete while its set is resized
		some, lost, err := f.Events()
		must(t, err)
		events, total = append(events, some...), total+lost
	}
	for _, e := range events {
		total += e.Count
	}
	if !slices.Contains(events, rare) || total != scanned+repeated {
		t.Errorf("%d events and the lost ones count %d connections, want %d, with %+v", len(events), total, scanned+repeated, rare)
	}
}

func TestTrackAndEnd(t *testing.T) {
	ownNamespace(t)
	f := NewPolicyFilter(53)
	out := policy.Connection{VNI: 2, Protocol: policy.TCP, Source: netip.MustParseAddrPort("10.0.0.0:40000"), Destination: netip.MustParseAddrPort("10.0.1.0:80")}
	in := out
	in.Inbound = true
	must(t, f.Track([]policy.Connection{out, in}))
	must(t, f.Set(services(2, 2), nil))
	for _, want := range [][]policy.Connection{{out, in}, nil} {
		if got, err := f.Connections(); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("connections %v, %v; want %v", got, err, want)
		}
		must(t, f.End([]policy.Connection{in}))
	}
}

// The entry of a closed connection is not listed, and does not pass the next one.
func TestClosedConnection(t *testing.T) {
	ownNamespace(t)
	f, open := NewPolicyFilter(53), services(1, 1)
	open.Workloads[0].Policy = policy.Policy{}
	must(t, f.Set(open, nil))
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 1, 0, 1)})
	must(t, err)
	defer listener.Close()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{Port: 20000}, Timeout: time.Minute}
	client, err := dialer.Dial("tcp4", listener.Addr().String())
	must(t, err)
	server, err := listener.AcceptTCP()
	must(t, err)
	must(t, errors.Join(server.SetLinger(0), server.Close()))
	client.Read(make([]byte, 1)) // waits for the reset
	client.Close()
	if list, err := f.Connections(); err != nil || len(list) > 0 {
		t.Errorf("connections %v, %v; want none", list, err)
	}
	must(t, f.Set(services(1, 1), nil))
	if _, err := dialer.Dial("tcp4", listener.Addr().String()); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("the next connection from that port: %v, want a refusal", err)
	}
}

// BenchmarkPolicy measures the calls on a node that runs 100 of 1,000 services, which have 10,000 rules and tasks.
func BenchmarkPolicy(b *testing.B) {
	states := []policy.State{services(1000, 100), services(1000, 101)}
	for name, call := range map[string]func(*PolicyFilter, int) error{
		"change":    func(f *PolicyFilter, i int) error { return f.Set(states[i%2], nil) },
		"no change": func(f *PolicyFilter, _ int) error { return f.Set(states[0], nil) },
		"events":    func(f *PolicyFilter, _ int) error { _, _, err := f.Events(); return err },
		"grant": func(f *PolicyFilter, i int) error {
			return f.Grant([]policy.Grant{{Workload: "0000", Addr: netip.AddrFrom4([4]byte{198, 18, byte(i >> 8), byte(i)})}})
		},
	} {
		b.Run(name, func(b *testing.B) {
			ownNamespace(b)
			f := NewPolicyFilter(53)
			must(b, f.Set(states[0], nil))
			for i := 1; b.Loop(); i++ {
				must(b, call(f, i))
			}
		})
	}
}
