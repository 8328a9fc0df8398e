package history

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestLifeOfAHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := storetest.New()
		b, web := Book{s, p}, &store.Service{}
		web.ID = "web"
		storetest.Create(t, s, p, &store.Cluster{Level: store.Capability}, web)
		go NewLoop(s, p, slog.New(slog.DiscardHandler)).Run(t.Context())
		send := func(id, version string) {
			b.Open(t.Context(), store.Deploy{ID: id, Stack: "shop"})
			storetest.Do(t, s, p, func(tx *store.Tx) {
				next := *tx.Service("web")
				next.Spec.Labels = map[string]string{store.StackLabel: "shop", "version": version}
				tx.Update(&next)
			})
		}
		want := func(count int, newest string, incomplete bool) {
			t.Helper()
			synctest.Wait()
			s.View(func(v *store.View) {
				all := v.DeploysOf("shop")
				if d := last(all); len(all) != count || len(v.Revisions()) != count || d.ID != newest || d.Open || d.Incomplete != incomplete {
					t.Fatalf("%d deploys and %d revisions, the newest %+v; want %d, %q, incomplete: %v", len(all), len(v.Revisions()), d, count, newest, incomplete)
				}
			})
		}
		for i := range limits.Deploys + 2 {
			id := fmt.Sprint(i)
			send(id, id)
			b.Close(t.Context(), id, true)
			send("repeated", id)
			b.Close(t.Context(), "repeated", true)
			want(min(i+1, limits.Deploys), id, false)
		}

		send("slow", "a")
		send("fast", "b")
		b.Close(t.Context(), "fast", true)
		send("slow", "c")
		time.Sleep(Lease) // its manager has died
		want(limits.Deploys, "slow", true)

		storetest.Do(t, s, p, func(tx *store.Tx) { tx.Remove(tx.Service("web")) })
		want(0, "", false)
	})
}
