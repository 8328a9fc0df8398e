package overlay

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"
)

// A container that deletes its interface repeatedly waits longer each time. Another one that does so once is
// not affected.
func TestRestorePauses(t *testing.T) {
	k := newFake()
	o := overlayOn(k)
	o.cfg.Resync = 10 * time.Second
	a, b := testPort(true).Attachment, testPort(false).Attachment
	b.ID, b.VNI = "another-container", 4098
	k.existing = []port{{Attachment: a, ifindex: 30, nsid: 3}, {Attachment: b, ifindex: 31, nsid: 4}}
	start := time.Now()
	now := start
	repair := func() {
		t.Helper()
		if err := o.repairOnce(now, true); err != nil {
			t.Fatal(err)
		}
	}
	there := func(id string) bool { return slices.ContainsFunc(k.existing, func(p port) bool { return p.ID == id }) }
	repair()
	var repaired []time.Duration
	for now.Sub(start) < 3*time.Minute {
		if there(a.ID) {
			k.removePort(a.ID)
		}
		repair()
		if there(a.ID) {
			repaired = append(repaired, now.Sub(start).Round(100*time.Millisecond))
		}
		now = now.Add(settleTime)
	}
	s := time.Second
	want := []time.Duration{0, s / 2, 3 * s / 2, 7 * s / 2, 15 * s / 2, 31 * s / 2, 63 * s / 2, 127 * s / 2, 247 * s / 2}
	if !slices.Equal(repaired, want) {
		t.Errorf("repaired after %v, want %v", repaired, want)
	}
	k.removePort(b.ID)
	repair()
	if !there(b.ID) {
		t.Error("the other container had to wait")
	}
	if rest := o.nextRepair(now); rest != firstPause {
		t.Errorf("the next repair is in %v, want %v", rest, firstPause)
	}
	now = now.Add(maxPause)
	repair()
	now = now.Add(maxPause + resetPause + 1) // the interface stays long enough to reset the backoff
	repair()
	if rest := o.nextRepair(now); rest != o.cfg.Resync {
		t.Errorf("the next repair is in %v, want %v", rest, o.cfg.Resync)
	}
	k.removePort(a.ID)
	repair()
	if !there(a.ID) {
		t.Error("the pause was not reset")
	}
}

// A container can also make it impossible to restore its interface. Each attempt creates and removes one, which wakes Run.
func TestFailedRestorePauses(t *testing.T) {
	k := newFake()
	o := overlayOn(k)
	a := testPort(true).Attachment
	k.existing = []port{{Attachment: a, ifindex: 30, nsid: 3}}
	start := time.Now()
	if err := o.repairOnce(start, true); err != nil {
		t.Fatal(err)
	}
	k.removePort(a.ID)
	k.enter = errors.New("no name is free")
	failed := 0
	for now := start; now.Sub(start) < time.Minute; now = now.Add(settleTime) {
		if o.repairOnce(now, true) != nil {
			failed++
		}
	}
	if failed != k.created || failed < 2 || failed > 10 {
		t.Errorf("%d attempts in a minute, %d failed", k.created, failed)
	}
	k.enter = nil
	if err := o.repairOnce(start.Add(time.Minute+maxPause), true); err != nil || len(k.existing) != 1 {
		t.Errorf("%d interfaces after the cause is gone, %v", len(k.existing), err)
	}
}

// A container whose default route is on another network keeps it when its mesh interface is restored.
func TestRestoreKeepsDefaultRoute(t *testing.T) {
	for noGateway, want := range map[bool][]netip.Addr{false: {meshNetwork().Gateways[0]}, true: nil} {
		k := newFake()
		o := overlayOn(k)
		s := onePeer("192.0.2.1")
		o.state = &s
		a := testPort(true).Attachment
		a.VNI, a.Addrs, a.NoGateway = meshNetwork().VNI, []netip.Prefix{netip.MustParsePrefix("10.255.0.7/16")}, noGateway
		k.existing = []port{{Attachment: a, ifindex: 30, nsid: 3}}
		if err := o.repairOnce(time.Now(), true); err != nil {
			t.Fatal(err)
		}
		k.removePort(a.ID)
		if err := o.repairOnce(time.Now(), true); err != nil || len(k.existing) != 1 {
			t.Fatalf("%d interfaces after the repair: %v", len(k.existing), err)
		}
		if !slices.Equal(k.gateways, want) {
			t.Errorf("no gateway %v: default routes through %v, want %v", noGateway, k.gateways, want)
		}
	}
}

// listingKernel counts how often the interfaces are listed.
type listingKernel struct {
	*fakeKernel
	lists int
}

func (k *listingKernel) ports() ([]port, error) {
	k.lists++
	return k.fakeKernel.ports()
}

// The load balancer asks ten times a second for each container that does not run.
func TestNamespacesOfManyStoppedContainers(t *testing.T) {
	k := &listingKernel{fakeKernel: newFake()}
	o := overlayOn(k)
	a := testPort(true).Attachment
	addr := a.Addrs[0].Addr()
	began := time.Now()
	for range 1000 {
		if ns, err := o.Namespace(a.VNI, addr); ns != nil || err != nil {
			t.Fatalf("of a stopped container: %v, %v", ns, err)
		}
	}
	if most := 2 + int(time.Since(began)/absentFor); k.lists > most {
		t.Errorf("listed the interfaces %d times", k.lists)
	}
	k.existing = []port{{Attachment: a, ifindex: 30, nsid: 3}}
	time.Sleep(absentFor)
	ns, err := o.Namespace(a.VNI, addr)
	if err != nil || ns == nil {
		t.Fatalf("of a running container: %v, %v", ns, err)
	}
	ns.Close()
}
