package ebpf

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/policytest"
)

const v4 family = 4

func TestAgainstDecide(t *testing.T) {
	r := newRig(t)
	r.must(Supported())
	const laptop = 100 // the next address is in the same range, and belongs to no device
	hosts := []byte{gateway, db, cache, stranger, stranger + 1, laptop, laptop + 1}
	device := workload("db", laptop, policy.Policy{})
	device.ID, device.Kind = "laptop", policy.Device
	w := policytest.World{Ports: []uint16{1, 80, 255, 256, 1023, 40001, 65535}, Peers: []policy.Peer{
		{Kind: policy.Service, Name: "web"}, {Kind: policy.Service, Name: "db"}, {Kind: policy.Container, Name: "db"}, {Kind: policy.Stack, Name: "cache"},
		{Kind: policy.Device, Name: "db"}, {Kind: policy.Device, Name: "web"},
	}}
	for _, host := range hosts {
		w.Addrs = append(w.Addrs, v4.addr(ingress, host), family(6).addr(ingress, host))
	}
	for seed := range 100 {
		w.Rand = rand.New(rand.NewPCG(uint64(seed), 0))
		s := stateOf(w.Policy(), w.Policy())
		s.Restricted, s.Nodes = w.Restricted(), w.Addrs[2:4]
		policytest.Pick(w.Rand, s.Workloads...).Stack = "cache"
		s.Workloads, s.Routes = append(s.Workloads, device), []policy.Route{
			{VNI: network, Prefix: netip.PrefixFrom(v4.addr(network, laptop), 30), Via: v4.addr(network, laptop+2)},
			{VNI: network, Prefix: netip.PrefixFrom(v4.addr(network, 64), 26), Via: v4.addr(network, db)},
		}
		r.must(r.Set(s, nil))
		index := policy.NewIndex(s)
		for i := range 100 {
			f, protocol := policytest.Pick(w.Rand, v4, 6), policytest.Pick(w.Rand, policy.TCP, policy.UDP, policy.ICMP)
			port := policytest.Pick(w.Rand, w.Ports...) + uint16(w.Rand.IntN(3)) - 1
			p := policytest.Pick(w.Rand, f.in, f.out)(policytest.Pick[uint32](w.Rand, ingress, network), protocol, policytest.Pick(w.Rand, hosts...), port)
			from, to := index.Ends(p.Connection)
			want := refused
			if policy.Decide(from, to, protocol, port, s.Restricted).Verdict() != policy.Refused {
				want = passed
			} else if p.VNI == network && (from.Workload == nil || to.Workload == nil) {
				want = dropped
			}
			if got := r.run(p.fromPort(2000+100*seed+i), 1); got != want {
				t.Fatalf("seed %d: %+v is %s, want %s", seed, p.Connection, got, want)
			}
		}
	}
}

// Each state allows port 1 by other rules, and has another end refuse port 2. Three states make each bank change.
func TestSetIsAtomic(t *testing.T) {
	r := newRig(t)
	states := []policy.State{
		stateOf(r.labels("none", "db:1-2"), r.labels("web:1", "none")),
		stateOf(r.labels("none", "any:1"), r.labels("any:1-2", "none")),
		stateOf(r.labels("none", "db:1"), policy.Policy{}),
	}
	r.must(r.Set(states[0], nil))
	done := make(chan struct{})
	defer func() { <-done }()
	go func() {
		defer close(done)
		for i := range 600 {
			if err := r.write(compile(states[i%3], nil)); err != nil {
				t.Error(err)
			}
		}
	}()
	for {
		r.want(passed, "allowed by all states", v4.out(network, policy.TCP, db, 1))
		r.want(refused, "allowed by no state", v4.out(network, policy.TCP, db, 2))
		select {
		case <-done:
			return
		default:
		}
	}
}

func TestGrants(t *testing.T) {
	r := newRig(t)
	p, office := v4.out(ingress, policy.TCP, stranger, 443), v4.out(ingress, policy.TCP, stranger+1, 443)
	s := stateOf(r.labels("none", "example.com:443"), policy.Policy{})
	s.Restricted = []netip.Prefix{netip.PrefixFrom(office.Destination.Addr(), 32)}
	https := policy.Ports{Protocol: policy.TCP, First: 443, Last: 443}
	r.must(r.Set(s, []policy.Grant{{Workload: "id-db", Addr: p.Destination.Addr()}, {Workload: "id-web", Addr: office.Destination.Addr()}}))
	r.want(refused, "before the lookup", p)
	r.must(r.Grant([]policy.Grant{{Workload: "id-web", Addr: p.Destination.Addr(), Ports: https}}))
	r.connect(p)
	r.want(refused, "not granted", office, v4.out(ingress, policy.TCP, stranger, 80), v4.in(ingress, policy.TCP, stranger, 443))
	r.must(r.Set(s, nil))
	r.want(refused, "after the grant", p.fromPort(1))
	r.want(passed, "open connection", p.tcp(ack, 1, 1))
}

func TestRestart(t *testing.T) {
	r := newRig(t)
	old, forbidden := v4.out(network, policy.TCP, db, 1).tcp(ack, 1, 1), v4.out(network, policy.TCP, cache, 1)
	check := func(when string) {
		r.want(passed, when, old, old.back())
		r.want(refused, when, forbidden)
	}
	r.must(r.Track([]policy.Connection{old.Connection}))
	r.allow("none", "db")
	r.Close()
	check("without a process")
	r.allow("none", "db")
	check("after a restart")
	events, _, err := r.Events()
	if want := []policy.Event{{Connection: forbidden.fromPort(0).Connection, Refused: true, Count: 2}}; !slices.Equal(events, want) {
		t.Errorf("events are %v, %v, want %v", events, err, want)
	}
	r.Close()
	r.limit /= 2
	r.must(r.load())
	check("while the limit changes")
	r.Close()
	r.limit /= 2
	r.allow("none", "db")
	check("with another limit")
	r.Close()
	r.must(r.Set(policy.State{}, nil))
	if _, err := os.Stat(r.dir()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("want no pins without a policy, got %v", err)
	}
}

func TestRepair(t *testing.T) {
	r := newRig(t)
	r.allow("none", "db")
	p := v4.out(network, policy.TCP, cache, 1)
	for _, b := range r.kernel.banks {
		r.must(b.rules.table.Put(ruleKey{}, 0))
	}
	r.want(passed, "with a foreign rule", p)
	r.nextRead = time.Time{}
	r.allow("none", "db")
	r.want(refused, "after the repair", p)
}

func TestFullMap(t *testing.T) {
	r := newRig(t)
	r.change(func(s *ebpf.CollectionSpec) { s.Maps[policyMapRules0].MaxEntries = 2 })
	r.allow("none", "cache")
	err := r.Set(stateOf(r.labels("none", "db:1, db:3, db:5"), policy.Policy{}), nil)
	if _, ok := errors.AsType[*datapath.FullError](err); !ok {
		t.Fatalf("want a full map, got %v", err)
	}
	r.want(refused, "no longer allowed", v4.out(network, policy.TCP, cache, 1))
	r.allow("none", "db:7")
	r.connect(v4.out(network, policy.TCP, db, 7))
}

func TestUpgradeKeepsConnections(t *testing.T) {
	r := newRig(t)
	r.must(os.MkdirAll(r.dir(), 0o700))
	former, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.LRUHash, KeySize: 44, ValueSize: uint32(binary.Size(flow{})), MaxEntries: 100})
	r.must(err)
	defer former.Close()
	r.must(former.Pin(filepath.Join(r.dir(), "flows")))
	open, udp := v4.out(network, policy.TCP, db, 1), v4.out(network, policy.UDP, db, 3)
	r.must(former.Put(keyOf(open.Connection), flow{Flags: flowAssured, Seen: conntable.Now() - 86400}))
	r.must(former.Put(keyOf(udp.Connection), flow{Seen: conntable.Now(), Tracking: conntable.Tracking{Account: conntable.Expiring}}))
	if !r.Inherited() {
		t.Error("the filter does not expect to take over the connections")
	}
	r.allow("none", "db")
	r.want(passed, "responses", open.back().tcp(ack, 1, 1), udp.back())
	r.want(refused, "no connection", open.fromPort(1).back().tcp(ack, 1, 1))
	r.wantTracked(2)
}
