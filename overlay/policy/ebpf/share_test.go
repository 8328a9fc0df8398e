package ebpf

import (
	"runtime"
	"slices"
	"testing"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/overlay/policy"
)

func TestIdleConnectionsSurviveFloods(t *testing.T) {
	r := newRig(t)
	size := 1024 + 128*runtime.NumCPU() // each processor keeps free entries
	r.change(func(s *ebpf.CollectionSpec) {
		s.Maps[policyMapFlows].MaxEntries = uint32(size)
		s.Maps[policyMapUsageClock].Contents = []ebpf.MapKV{{Key: uint32(0), Value: [2]uint32{1: 1}}} // with a random salt, two clients may have one share
		for name, n := range map[string]uint32{"connections": 384, "client_connections": 48, "unassured_connections": 96, "replaceable_connections": 192} {
			r.must(s.Variables[name].Set(n))
		}
	})
	r.allow("any", "none")
	p := v4.in(network, policy.TCP, db, 80)
	var idle []packet
	for i := range 2 * size {
		if i >= 300 && i < 340 { // a pool of a client that has had many connections
			r.connect(p.fromPort(60000 + i))
			idle = append(idle, p.fromPort(60000+i).tcp(ack, 1, 1))
		}
		short := p.fromPort(i)
		r.connect(short)
		r.want(passed, "end", short.tcp(rst, 1, 1))
		r.connect(v4.in(network, policy.TCP, cache, 80).fromPort(i))
		r.want(passed, "flood", v4.in(ingress, policy.TCP, byte(10+i%200), 80).fromPort(i), v4.in(ingress, policy.UDP, stranger, 80).fromPort(i))
	}
	r.want(passed, "idle connection", idle...)
}

func TestSurplus(t *testing.T) {
	key := func(protocol policy.Protocol, from byte, port uint16) flowKey {
		return keyOf(v4.in(network, protocol, from, port).Connection)
	}
	oldestFirst := []flowKey{key(policy.TCP, db, 1), key(policy.TCP, cache, 1), key(policy.TCP, cache, 2), key(policy.UDP, db, 1)}
	flows := map[flowKey]flow{}
	for i, k := range oldestFirst {
		flows[k] = flow{Flags: flowInbound | flowAssured, Seen: uint32(i)}
	}
	if got, want := surplus(flows, 2), []flowKey{oldestFirst[1], oldestFirst[3]}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestScannersLeaveRoomForEvents(t *testing.T) {
	r := newRig(t)
	audited := r.labels("none", "none")
	audited.Audit = true
	r.must(r.Set(stateOf(audited, policy.Policy{}), nil))
	const scanned, kept = 5000, 1024 + 4096
	for port := range uint16(scanned) {
		r.want(passed, "scan", v4.in(network, policy.TCP, cache, port), v4.in(ingress, policy.TCP, byte(10+port%20), port))
	}
	rare := v4.in(network, policy.TCP, db, 80)
	r.want(passed, "two connections, and a repeated SYN", rare, rare, rare.fromPort(1))
	events, lost, err := r.Events()
	r.must(err)
	if !slices.Contains(events, policy.Event{Connection: rare.fromPort(0).Connection, Count: 2}) {
		t.Error("the rare connections are missing")
	}
	if len(events) != kept+1 || lost != 2*scanned-kept {
		t.Errorf("%d events and %d lost ones, want %d of the scanners' %d", len(events), lost, kept, 2*scanned)
	}
	r.want(passed, "scan", v4.in(network, policy.TCP, cache, scanned))
	if events, lost, err := r.Events(); len(events) != 1 || lost != 0 {
		t.Errorf("want one new event, got %d and %d lost ones, %v", len(events), lost, err)
	}
}
