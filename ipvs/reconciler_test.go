package ipvs_test

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ipvstest"
)

func reconcile(t *testing.T) (*ipvstest.Fake, *ipvs.Reconciler) {
	t.Helper()
	f := &ipvstest.Fake{}
	r := ipvs.NewReconciler(f, ipvs.ReconcilerConfig{Look: 2 * time.Second, Logger: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("Run ended with %v", err)
		}
	})
	return f, r
}

func TestReconcilerRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, r := reconcile(t)
		f.Fail(errors.New("busy"))
		if r.Set(ipvs.State{MeshVNI: 7}) == nil {
			t.Fatal("the failure was hidden")
		}
		time.Sleep(time.Second)
		f.Fail(nil)
		time.Sleep(10 * time.Second)
		if s, _ := f.Held(); s.MeshVNI != 7 {
			t.Errorf("held %+v", s)
		}
		if n := f.Sets(); n < 3 || n > 5 {
			t.Errorf("%d tries in 11 s", n)
		}
	})
}

func TestReconcilerResyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, r := reconcile(t)
		time.Sleep(time.Minute)
		if n := f.Sets(); n != 0 {
			t.Errorf("%d calls before the first state", n)
		}
		if err := r.Set(ipvs.State{MeshVNI: 7}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		if n := f.Sets(); n < 4 || n > 6 {
			t.Errorf("%d calls in two minutes", n)
		}
	})
}

func webState(backends ...string) ipvs.State {
	s := ipvs.Service{Key: ipvs.Key{VNI: 4097, VIP: netip.MustParseAddr("10.1.0.100")}, Name: "web"}
	for _, b := range backends {
		s.Backends = append(s.Backends, ipvs.Backend{Addr: netip.MustParseAddr(b)})
	}
	return ipvs.State{MeshVNI: 4096, Services: []ipvs.Service{s}}
}

func TestRepairCountsAfterFailedAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, r := reconcile(t)
		if err := errors.Join(r.Set(webState("10.1.0.2")), f.Set(webState("10.1.0.66"))); err != nil {
			t.Fatal(err)
		}
		f.Fail(errors.New("busy"))
		time.Sleep(time.Minute)
		f.Fail(nil)
		time.Sleep(2 * time.Minute)
		if n := r.Repairs(); n["service"] != 1 || len(n) != 1 {
			t.Errorf("repairs: %v", n)
		}
	})
}

func TestReconcilerCountsRepairs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, r := reconcile(t)
		if err := r.Set(webState("10.1.0.2")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2*time.Minute + time.Second) // between two checks
		if n := r.Repairs(); len(n) != 0 {
			t.Fatalf("repairs of what nobody changed: %v", n)
		}
		// Another program changes the kernel's state.
		if err := f.Set(webState("10.1.0.66")); err != nil {
			t.Fatal(err)
		}
		d, err := r.Differences(webState("10.1.0.2"))
		if err != nil || len(d) != 1 || d[0].Want != "10.1.0.2" || d[0].Have != "10.1.0.66" || !strings.Contains(d[0].What, "web") {
			t.Errorf("%+v, %v", d, err)
		}
		time.Sleep(3 * time.Second)
		if n := r.Repairs(); n["service"] != 1 || len(n) != 1 {
			t.Errorf("repairs: %v", n)
		}
		if d, err := r.Differences(webState("10.1.0.2")); err != nil || len(d) != 0 {
			t.Errorf("%+v, %v", d, err)
		}
	})
}

func TestDifferencesOfEachKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, r := reconcile(t)
		have := webState("10.1.0.2")
		have.Clients = []ipvs.Client{{Addrs: []ipvs.ClientAddr{{VNI: 4097, Addr: netip.MustParseAddr("10.1.0.8")}}}}
		have.NodeAddrs = []netip.Addr{netip.MustParseAddr("192.0.2.1")}
		have.Services = append(have.Services, ipvs.Service{Key: ipvs.Key{VNI: 4096, Port: 80, Protocol: ipvs.TCP}})
		if err := f.Set(have); err != nil {
			t.Fatal(err)
		}
		want := webState()
		want.Clients = []ipvs.Client{{Addrs: []ipvs.ClientAddr{{VNI: 4097, Addr: netip.MustParseAddr("10.1.0.9")}}}}
		want.NodeAddrs = []netip.Addr{netip.MustParseAddr("192.0.2.2")}
		d, err := r.Differences(want)
		if err != nil {
			t.Fatal(err)
		}
		kinds := map[string]int{}
		for _, x := range d {
			kinds[x.Kind]++
		}
		if kinds["service"] != 2 || kinds["node-address"] != 2 || kinds["mesh"] != 1 || kinds["container"] != 2 {
			t.Errorf("%+v", d)
		}
	})
}

func TestReconcilerEjectsForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, r := reconcile(t)
		want := webState("10.1.0.2", "10.1.0.3", "10.1.0.4")
		want.Services[0].Ejection = ipvs.Ejection{After: 5, Within: 30 * time.Second, First: 10 * time.Second, Longest: time.Minute}
		if err := r.Set(want); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		suspect := ipvs.Suspect{Key: want.Services[0].Key, Addr: netip.MustParseAddr("10.1.0.3"), Failure: ipvs.NoAnswer, Count: 5}
		ejected := func() (out []string) {
			s, err := f.Held()
			if err != nil {
				t.Fatal(err)
			}
			for _, b := range s.Services[0].Backends {
				if b.Ejected {
					out = append(out, b.Addr.String())
				}
			}
			return out
		}
		if !f.Accuse(suspect) {
			t.Fatal("nobody listens to the balancer")
		}
		if got := ejected(); len(got) != 1 || got[0] != "10.1.0.3" {
			t.Fatalf("ejected: %v", got)
		}
		if e := r.Ejected(); len(e) != 1 || e[0].Service != "web" || e[0].Times != 1 {
			t.Errorf("told: %+v", e)
		}
		// Neither a resync nor a new state ends the ejection, and it does not count as drift.
		time.Sleep(5 * time.Second)
		if err := r.Set(want); err != nil {
			t.Fatal(err)
		}
		if d, err := r.Differences(want); err != nil || len(d) != 0 || len(ejected()) != 1 {
			t.Errorf("differences %v, %v; ejected %v", d, err, ejected())
		}
		time.Sleep(6 * time.Second)
		if got := ejected(); len(got) != 0 {
			t.Errorf("ejected after its time: %v", got)
		}
		if n := r.Ejections()[ipvs.EjectionCount{Key: suspect.Key, Service: "web", Failure: ipvs.NoAnswer}]; n != 1 {
			t.Errorf("%d ejections counted", n)
		}
		if err := r.Set(ipvs.State{}); err != nil || len(r.Ejections()) != 0 {
			t.Errorf("after the service went: %v, %v", r.Ejections(), err)
		}
	})
}
