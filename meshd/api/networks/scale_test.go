package networks

import (
	"fmt"
	"net/http/httptest"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/store"
)

// TestManyNetworks measures allocations to check that the search for unused networks does not read all services for each
// network.
func TestManyNetworks(t *testing.T) {
	const count = 3000
	node, c := membertest.New(t)
	var objects []store.Object
	for i := range count {
		n, s := &store.Network{}, &store.Service{}
		n.ID, n.Spec.Name, n.Ready = fmt.Sprint("net", i), fmt.Sprint("net", i), true
		s.ID, s.Spec.Name = fmt.Sprint("svc", i), fmt.Sprint("svc", i)
		s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: fmt.Sprint("net", i/2*2)}}
		objects = append(objects, n, s)
	}
	for part := range slices.Chunk(objects, 500) {
		c.Create(t, part...)
	}
	allocated := func(f func()) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	const quadratic = count * count * 8 // the size in bytes of a list of all services for each network
	listed := 0
	size := allocated(func() {
		if err := New(Config{Node: node}).eachSwarmNetwork(t.Context(), func(_ network.Network, used bool) {
			if used {
				listed++
			}
		}); err != nil {
			t.Error(err)
		}
	})
	if listed != count/2+1 || size > quadratic/2 {
		t.Errorf("%d networks in use, %d bytes allocated", listed, size)
	}
	var removed []string
	size = allocated(func() {
		var err error
		removed, err = pruneNetworks(httptest.NewRequest("POST", "/networks/prune", nil), c, nil, time.Now())
		if err != nil {
			t.Error(err)
		}
	})
	if len(removed) != count/2 || size > quadratic/2 {
		t.Errorf("%d networks pruned, %d bytes allocated", len(removed), size)
	}
}
