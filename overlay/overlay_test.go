package overlay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/probe"
	"github.com/meshd/meshd/overlay/wireguard"
	"github.com/meshd/meshd/test/support/eventually"
)

// fakeKernel has objects in memory, and can reject changes.
type fakeKernel struct {
	mu   sync.Mutex
	held object.Set
	// existing are the containers' interfaces.
	existing []port
	// created counts interfaces, since the kernel never reuses an index.
	created int
	refuse  func(object.Op) error
	// last are the times of the peers' answers, and asked counts probes.
	last  map[netip.Addr]time.Duration
	asked int
	puts  int
	// gateways are the default routes of the last restored interface.
	gateways []netip.Addr
	// enter is the error of enterPort, if it must fail.
	enter error
	// unreadable is the error of read, if it must fail.
	unreadable error
}

func newFake() *fakeKernel { return &fakeKernel{held: object.Set{}} }

func (k *fakeKernel) host(s State, _ bool) (hostInfo, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f := hostInfo{loopback: 1, underlay: []int{2}, mtu: 1500, ports: slices.Clone(k.existing), paths: map[netip.Addr]link.Path{}}
	for _, p := range s.Peers {
		f.paths[p.Addr] = link.Path{Ifindex: 2, MTU: 1500, OnLink: true}
	}
	if _, ok := k.held[object.VXLAN{}]; ok {
		f.tunnel = 3
	}
	return f, nil
}

func (k *fakeKernel) ports() ([]port, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.existing), nil
}

func (k *fakeKernel) read(*hostInfo) (object.Set, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	out := object.Set{}
	maps.Copy(out, k.held)
	return out, k.unreadable
}

func (k *fakeKernel) Do(o object.Op) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.refuse != nil {
		if err := k.refuse(o); err != nil {
			return err
		}
	}
	if o.Remove {
		delete(k.held, o.Object)
		return nil
	}
	k.held[o.Object] = o.Value
	k.puts++
	return nil
}

func (k *fakeKernel) addPort(a Attachment, _ int) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.created++
	k.existing = append(k.existing, port{Attachment: a, ifindex: 100 + k.created, unused: true})
	return nil
}

func (k *fakeKernel) removePort(id string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.existing = slices.DeleteFunc(k.existing, func(p port) bool { return p.ID == id })
	return nil
}

// namespace treats containers with nsid 0 as ended.
func (k *fakeKernel) namespace(nsid int) (*os.File, error) {
	if nsid == 0 {
		return nil, nil
	}
	return os.Open(os.DevNull)
}

func (k *fakeKernel) enterPort(a Attachment, _ *os.File, gateways []netip.Addr) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.gateways = gateways; k.enter != nil {
		return k.enter
	}
	i := slices.IndexFunc(k.existing, func(p port) bool { return p.ID == a.ID })
	guard := object.Hook{Hook: datapath.Hook{Program: datapath.Container, Ifindex: k.existing[i].ifindex}}
	if _, ok := k.held[guard]; !ok {
		return errors.New("the container got its interface before the program was attached")
	}
	k.existing[i].unused, k.existing[i].nsid = false, 3
	return nil
}

func (k *fakeKernel) Drops() (map[string]uint64, error) { return nil, nil }
func (k *fakeKernel) close() error                      { return nil }

func (k *fakeKernel) sendProbes(p []probe.Direct, _ bool) (bool, error) {
	k.asked += len(p)
	return false, nil
}

func (k *fakeKernel) probeAnswer(peer netip.Addr) (time.Duration, error) { return k.last[peer], nil }

func (k *fakeKernel) holds(o object.Key) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, ok := k.held[o]
	return ok
}

func overlayOn(k kernel) *Overlay {
	cfg := Config{VXLANPort: 4789, Resync: 20 * time.Millisecond, Logger: slog.New(slog.DiscardHandler)}
	return newOverlay(cfg, k, &wireguard.Keyring{})
}

func onePeer(addr string) State {
	return State{Peers: []Peer{{Addr: netip.MustParseAddr(addr), Protection: ProtectionTrusted}}, Networks: []Network{meshNetwork()}}
}

func peerAt(addr string) object.Key {
	return object.Peer{Addr: datapath.AddrOf(netip.MustParseAddr(addr))}
}

func TestSetIsIdempotent(t *testing.T) {
	k := newFake()
	o := overlayOn(k)
	for range 3 {
		if err := o.Set(onePeer("192.0.2.1")); err != nil {
			t.Fatal(err)
		}
	}
	before := k.puts
	if err := o.Set(onePeer("192.0.2.1")); err != nil || k.puts != before {
		t.Errorf("%d objects put again, %v", k.puts-before, err)
	}
	if err := o.Set(onePeer("192.0.2.2")); err != nil {
		t.Fatal(err)
	}
	if k.holds(peerAt("192.0.2.1")) || !k.holds(peerAt("192.0.2.2")) {
		t.Errorf("held: %v", k.held)
	}
}

func TestFailuresAreIndependentAndRetried(t *testing.T) {
	k := newFake()
	sick := errors.New("no nftables here")
	k.refuse = func(o object.Op) error {
		if _, ok := o.Object.(object.Masquerade); ok {
			return sick
		}
		return nil
	}
	o := overlayOn(k)
	if err := o.Set(onePeer("192.0.2.1")); !errors.Is(err, sick) {
		t.Fatalf("Set: %v", err)
	}
	if !k.holds(peerAt("192.0.2.1")) {
		t.Error("the peer was not added")
	}
	if _, err := o.Attach(testPort(false).Attachment); err != nil {
		t.Errorf("Attach: %v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { o.repair(ctx); close(done) }()
	k.mu.Lock()
	k.refuse = nil
	k.mu.Unlock()
	eventually.True(t, "masquerading is retried", func() bool { return k.holds(object.Masquerade{}) })
	k.mu.Lock()
	delete(k.held, peerAt("192.0.2.1"))
	k.mu.Unlock()
	eventually.True(t, "the peer is restored", func() bool { return k.holds(peerAt("192.0.2.1")) })
	cancel()
	<-done
}

func TestSetRightAfterAFlush(t *testing.T) {
	k := newFake()
	o := overlayOn(k)
	if err := o.Set(onePeer("192.0.2.1")); err != nil {
		t.Fatal(err)
	}
	delete(k.held, peerAt("192.0.2.1"))
	k.refuse = func(op object.Op) error {
		if op.Remove && k.held[op.Object] == nil {
			return syscall.ENOENT
		}
		return nil
	}
	delete(k.held, object.Masquerade{})
	if err := o.Set(onePeer("192.0.2.2")); err != nil || !k.holds(object.Masquerade{}) {
		t.Errorf("Set: %v; want all objects back, got %v", err, k.held)
	}
}

func TestNetworkError(t *testing.T) {
	k := newFake()
	k.refuse = func(o object.Op) error {
		if e, ok := o.Object.(object.Endpoint); ok && e.Key.VNI == 4098 {
			return errors.New("no room")
		}
		return nil
	}
	s := onePeer("192.0.2.1")
	for _, vni := range []uint32{4097, 4098} {
		s.Endpoints = append(s.Endpoints, Endpoint{VNI: vni, Addr: netip.MustParseAddr("10.1.0.9"), Node: netip.MustParseAddr("192.0.2.1")})
	}
	var one *NetworkError
	if err := overlayOn(k).Set(s); !errors.As(err, &one) || one.VNI != 4098 || !strings.Contains(err.Error(), "no room") {
		t.Errorf("Set: %v", err)
	}
}

func TestFailedAttach(t *testing.T) {
	k := newFake()
	k.refuse = func(o object.Op) error {
		if h, ok := o.Object.(object.Hook); ok && h.Hook.Program == datapath.Container {
			return fmt.Errorf("device %d refuses", h.Hook.Ifindex)
		}
		return nil
	}
	o := overlayOn(k)
	if _, err := o.Attach(testPort(false).Attachment); err == nil || !strings.Contains(err.Error(), "refuses") {
		t.Fatalf("Attach: %v", err)
	}
	if got := o.Attachments(); len(got) != 0 {
		t.Errorf("attachments: %v", got)
	}
}

func TestUnusedInterfacesAreRemoved(t *testing.T) {
	k := newFake()
	o := overlayOn(k)
	start := time.Now()
	collect := func(after time.Duration) int {
		if err := o.ports.removeUnused(k, o.cfg.Logger, start.Add(after)); err != nil {
			t.Fatal(err)
		}
		return len(k.existing)
	}
	if _, err := o.Attach(testPort(false).Attachment); err != nil {
		t.Fatal(err)
	}
	if collect(0) != 1 || collect(maxUnused-1) != 1 {
		t.Error("removed too early")
	}
	k.existing[0].unused = false // moved into its container
	if collect(maxUnused) != 1 {
		t.Error("removed from a container")
	}
	k.existing[0].unused = true // and back
	if collect(maxUnused+1) != 1 || collect(2*maxUnused+1) != 0 {
		t.Errorf("ports: %v", k.existing)
	}
}

func TestEmptyStateIsNoRepair(t *testing.T) {
	k := newFake()
	o := overlayOn(k)
	if err := errors.Join(o.Set(onePeer("192.0.2.1")), o.Set(State{})); err != nil {
		t.Fatal(err)
	}
	if k.holds(object.VXLAN{}) || k.holds(object.GatewayDevice{}) || k.holds(object.Forwarding{}) {
		t.Errorf("held: %v", k.held)
	}
	for range 3 {
		if err := o.reconcile(true); err != nil {
			t.Fatal(err)
		}
	}
	if got := o.Repairs(); len(got) != 0 {
		t.Errorf("repairs: %v", got)
	}
}

// While another program flushes the rules, reading and writing them fails.
func TestRepairCountsAfterFailedAttempts(t *testing.T) {
	k := newFake()
	o := overlayOn(k)
	if err := o.Set(onePeer("192.0.2.1")); err != nil {
		t.Fatal(err)
	}
	delete(k.held, object.Forwarding{})
	busy := errors.New("busy")
	if k.unreadable = busy; !errors.Is(o.reconcile(true), busy) {
		t.Fatal("no error without a reading")
	}
	if k.unreadable, k.refuse = nil, func(object.Op) error { return busy }; !errors.Is(o.reconcile(false), busy) {
		t.Fatal("the kernel is not read again after a failed reading")
	}
	k.refuse = nil
	for range 2 {
		if err := o.reconcile(true); err != nil {
			t.Fatal(err)
		}
	}
	if got := o.Repairs(); !maps.Equal(got, map[string]uint64{"sysctl": 1}) {
		t.Errorf("repairs: %v", got)
	}
}

func TestDeletedInterfaceIsRestored(t *testing.T) {
	k := newFake()
	o := overlayOn(k)
	a := testPort(true).Attachment
	if _, err := o.Attach(a); err != nil {
		t.Fatal(err)
	}
	repair := func() {
		t.Helper()
		if err := o.repairOnce(time.Now(), true); err != nil {
			t.Fatal(err)
		}
	}
	k.existing[0].unused, k.existing[0].nsid = false, 3 // moved into its container
	if err := o.Set(onePeer("192.0.2.2")); err != nil { // before the first periodic check
		t.Fatal(err)
	}
	k.existing = nil
	repair()
	if len(k.existing) != 1 || k.existing[0].ID != a.ID || o.Repairs()["interface"] != 1 {
		t.Errorf("ports %v, repairs %v", k.existing, o.Repairs())
	}
	// Interfaces are not restored if their container has ended, or if they were detached.
	k.existing[0].nsid = 0
	repair()
	k.existing = nil
	repair()
	if len(k.existing) != 0 {
		t.Errorf("restored without a container: %v", k.existing)
	}
	k.existing = []port{{Attachment: a, ifindex: 30, nsid: 3}}
	repair()
	if err := o.Detach(a.ID); err != nil {
		t.Fatal(err)
	}
	repair()
	if len(k.existing) != 0 {
		t.Errorf("restored after Detach: %v", k.existing)
	}
	k.existing = []port{{Attachment: a, ifindex: 30, nsid: 3}}
	repair()
	a.ID = "another-container"
	if _, err := o.Attach(a); err != nil {
		t.Fatal(err)
	}
	if err := o.repairOnce(time.Now().Add(maxPause), true); err != nil || len(k.existing) != 1 {
		t.Errorf("restored after another container got its address: %v, %v", k.existing, err)
	}
}

// A restored interface is not given to its container while the program that restricts it cannot be attached.
func TestRestoredInterfaceNeedsItsProgram(t *testing.T) {
	k := newFake()
	o := overlayOn(k)
	k.existing = []port{{Attachment: testPort(true).Attachment, ifindex: 30, nsid: 3}}
	if err := o.repairOnce(time.Now(), true); err != nil {
		t.Fatal(err)
	}
	k.existing = nil
	k.refuse = func(o object.Op) error {
		if h, ok := o.Object.(object.Hook); ok && h.Hook.Program == datapath.Container {
			return errors.New("no program")
		}
		return nil
	}
	if err := o.repairOnce(time.Now(), true); err == nil || len(k.existing) != 0 {
		t.Errorf("without its program: %v, %v", k.existing, err)
	}
	k.refuse = nil
	if err := o.repairOnce(time.Now().Add(firstPause), true); err != nil || len(k.existing) != 1 || k.existing[0].unused {
		t.Errorf("with its program: %v, %v", k.existing, err)
	}
}

func (k *fakeKernel) putWireGuard(d wireguard.Device, _ int) (wgDevice, error) {
	return wgDevice{ifindex: 100 + int(d.Epoch%2)}, nil
}

func (k *fakeKernel) removeWireGuard(string) error { return nil }
