package dataplane

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/routing"
)

type fakeProxy struct {
	sets []routing.State
	fail error
}

func (f *fakeProxy) Set(s routing.State) error {
	f.sets = append(f.sets, s)
	return f.fail
}

func served(forwards map[string]uint16) plan.Output {
	return plan.Output{IPVS: ipvs.State{MeshVNI: 4096}, Web: []routing.Service{{ID: "s1"}}, Forwards: forwards}
}

// A port forward belongs to its task as long as the proxy may use it, also after a restart of meshd.
func TestForwardsAreKeptUntilTheProxyLeavesThem(t *testing.T) {
	proxy := &fakeProxy{}
	file := filepath.Join(t.TempDir(), "forwards.json")
	w := &Web{Proxy: proxy, ForwardsFile: file, HTTP: []string{":80"}}
	first, second := map[string]uint16{"a/80": 10001}, map[string]uint16{"b/80": 10002}
	if err := w.set(served(first)); err != nil {
		t.Fatal(err)
	}
	proxy.fail = errors.New("busy")
	err := w.set(served(second))
	if vnis, confined := failedNetworks(err); !confined || !vnis[4096] {
		t.Errorf("%v must concern the mesh network only", err)
	}
	both := maps.Clone(first)
	maps.Copy(both, second)
	if again := (&Web{ForwardsFile: file}); !maps.Equal(w.known(), both) || !maps.Equal(again.known(), both) {
		t.Errorf("forwards %v, after a restart %v; want %v", w.known(), again.known(), both)
	}
	proxy.fail = nil
	if err := w.set(served(second)); err != nil || !maps.Equal(w.known(), second) {
		t.Errorf("%v, forwards %v, want %v", err, w.known(), second)
	}
	if got := proxy.sets[0]; !slices.Equal(got.HTTP, []string{":80"}) || len(got.Services) != 1 {
		t.Errorf("the proxy got %+v", got)
	}
}

// A proxy left by an earlier daemon is sent the empty state once. Later empty states are not sent.
func TestNothingToServe(t *testing.T) {
	proxy := &fakeProxy{}
	w := &Web{Proxy: proxy, ForwardsFile: filepath.Join(t.TempDir(), "forwards.json")}
	for range 3 {
		if err := w.set(plan.Output{}); err != nil {
			t.Fatal(err)
		}
	}
	if len(proxy.sets) != 1 {
		t.Errorf("the proxy was told %d times, want once", len(proxy.sets))
	}
	if _, err := os.Stat(w.ForwardsFile); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("forwards without a service: %v", err)
	}
}

// Tasks are stopped when all nodes have acknowledged that they drain.
func TestNetworksWithCalleesWaitForTheProxy(t *testing.T) {
	w := &Web{Proxy: &fakeProxy{fail: errors.New("busy")}, idle: true}
	services := []ipvs.Service{{VNI: 4097, ByPacket: true}, {VNI: 4098}}
	err := w.set(plan.Output{IPVS: ipvs.State{Services: services}, Callees: []routing.Callee{{ID: "s1"}}})
	if vnis, confined := failedNetworks(err); !confined || !vnis[4097] || vnis[4098] {
		t.Errorf("%v must concern network 4097, but not 4098", err)
	}
}
