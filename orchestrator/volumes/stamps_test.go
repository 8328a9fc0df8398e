package volumes

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestStampsOfManyNodesShareWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 400
		r := newHistoryRig(t)
		in := r.inventory()
		tell := func(node string, at time.Time) {
			report := stamped("A", at)
			report.Volumes[0].Name = node
			_, err := in.receive(t.Context(), node, report, true)
			r.store.View(func(v *store.View) {
				if got := v.Volume(node, node); err != nil || !got.Written.Equal(at) {
					t.Errorf("%s has got its reply (%v) without its stamp being stored: %+v", node, err, got)
				}
			})
		}
		index := func() (i uint64) {
			r.store.View(func(v *store.View) { i = v.Index() })
			return i
		}
		for i := range nodes {
			r.join(fmt.Sprint("worker", i))
			tell(fmt.Sprint("worker", i), hoursAgo(1))
		}
		before := index()
		var reports sync.WaitGroup
		for i := range nodes {
			time.Sleep(protocol.StampInterval / nodes)
			reports.Go(func() { tell(fmt.Sprint("worker", i), hoursAgo(0)) })
		}
		reports.Wait()
		if got, want := index()-before, stampBurst+uint64(protocol.StampInterval/stampPause)+1; got > want {
			t.Errorf("%d stamps took %d writes, want at most %d", nodes, got, want)
		}
	})
}
