package ebpf

import (
	"slices"
	"testing"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/overlay/policy"
)

func TestIdleConnectionsSurviveFloods(t *testing.T) {
	const limit = 1024
	r := newRig(t)
	r.limit = limit
	r.change(func(s *ebpf.CollectionSpec) { // with a random salt, two clients may have one share
		s.Maps[policyMapAdmission].Contents = []ebpf.MapKV{{Key: uint32(0), Value: [6]uint32{3: 1}}}
	})
	r.allow("any", "none")
	var idle []packet
	for i := range 2 * limit {
		short, kept := v4.in(network, policy.TCP, db, 80).fromPort(i), v4.in(network, policy.TCP, cache, 80).fromPort(i)
		r.connect(short)
		r.want(passed, "end", short.tcp(rst, 1, 1))
		if i < limit*3/4 {
			r.connect(kept)
			idle = append(idle, kept.tcp(ack, 1, 1))
		} else {
			r.want(refused, "client with three quarters of the table", kept)
		}
		forged := byte(10 + i%200)
		r.want(passed, "flood", v4.in(ingress, policy.TCP, forged, 80).fromPort(i), v4.in(ingress, policy.UDP, forged, 80).fromPort(i))
	}
	r.age(86400)
	r.wantTracked(len(idle))
	r.want(passed, "idle connection", idle...)
	if got, err := r.Table(); err != nil || got.Connections != len(idle) || int(got.Refused) != 2*limit-len(idle) {
		t.Errorf("got %+v, %v, want %d connections, and the others refused", got, err, len(idle))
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
