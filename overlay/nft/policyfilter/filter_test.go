package policyfilter

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/overlaytest"
	"github.com/meshd/meshd/overlay/policy"
)

// Package test/suites/dataplane compares the filter with policy.Decide.

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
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
	return slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(overlaytest.Command(t, "nft", "list", "ruleset"), ",", " ")))
}

func TestPolicyIsRepaired(t *testing.T) {
	overlaytest.OwnNamespace(t)
	must(t, CanEnforce())
	f, s := New(53), services(3, 2)
	must(t, f.Set(s, nil))
	want := listing(t)
	for _, damage := range []string{
		"flush ruleset",
		"flush table ip meshd_policy",
		"add table ip6 meshd_policy { flags dormant; }",
		"insert rule ip meshd_policy cross accept; flush map ip meshd_policy allow_from; add element ip meshd_policy nodes { 192.0.2.1 }",
		"delete table ip meshd_policy; add table ip meshd_policy; add set ip meshd_policy known { type inet_service; }",
		"delete chain ip meshd_policy cross",
	} {
		must(t, f.Set(s, nil)) // finds no difference
		overlaytest.Command(t, "nft", damage)
		must(t, f.Set(s, nil))
		if !slices.Equal(listing(t), want) {
			t.Fatalf("%q is not repaired", damage)
		}
	}
	must(t, f.Set(services(4, 3), nil))
	overlaytest.Command(t, "nft", "flush ruleset")
	if must(t, f.Set(s, nil)); !slices.Equal(listing(t), want) {
		t.Error("a change does not restore the tables")
	}
	must(t, New(53).Set(policy.State{}, nil))
	if left := listing(t); len(left) > 0 {
		t.Errorf("without a policy, there is still %v", left)
	}
}

// No change of the state replaces the table, and the next process changes nothing at all.
func TestPolicyIsUpdatedInPlace(t *testing.T) {
	overlaytest.OwnNamespace(t)
	heading := func() string {
		line, _, _ := strings.Cut(overlaytest.Command(t, "nft", "--handle", "list", "table", "ip", Table), "\n")
		return line
	}
	f := New(53)
	must(t, f.Set(services(3, 2), nil))
	first, want := heading(), listing(t)
	must(t, f.Set(services(100, 50), nil))
	must(t, f.Grant([]policy.Grant{{Workload: "0000", Addr: netip.MustParseAddr("192.0.2.1")}}))
	must(t, f.Set(services(3, 2), nil))
	if now := heading(); now != first || !slices.Equal(listing(t), want) {
		t.Errorf("%q has become %q, or has other content", first, now)
	}
	before, _ := table.Generation()
	must(t, New(53).Set(services(3, 2), nil))
	if now, _ := table.Generation(); now != before {
		t.Errorf("the next process has made %d transactions, want none", now-before)
	}
}

func TestWatchPolicy(t *testing.T) {
	overlaytest.OwnNamespace(t)
	must(t, New(53).Set(services(1, 1), nil))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	calls := 0
	must(t, Watch(ctx, func() {
		if calls++; calls == 1 {
			overlaytest.Command(t, "nft", "flush", "ruleset")
		} else {
			cancel()
		}
	}))
	if calls < 2 {
		t.Error("the deletion was not reported")
	}
}

func TestScanLeavesRoomForOtherEvents(t *testing.T) {
	overlaytest.OwnNamespace(t)
	f := New(53)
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
	overlaytest.OwnNamespace(t)
	f := New(53)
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
	overlaytest.OwnNamespace(t)
	f, open := New(53), services(1, 1)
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
	for name, call := range map[string]func(*Filter, int) error{
		"change":    func(f *Filter, i int) error { return f.Set(states[i%2], nil) },
		"no change": func(f *Filter, _ int) error { return f.Set(states[0], nil) },
		"events":    func(f *Filter, _ int) error { _, _, err := f.Events(); return err },
		"grant": func(f *Filter, i int) error {
			return f.Grant([]policy.Grant{{Workload: "0000", Addr: netip.AddrFrom4([4]byte{198, 18, byte(i >> 8), byte(i)})}})
		},
	} {
		b.Run(name, func(b *testing.B) {
			overlaytest.OwnNamespace(b)
			f := New(53)
			must(b, f.Set(states[0], nil))
			for i := 1; b.Loop(); i++ {
				must(b, call(f, i))
			}
		})
	}
}
