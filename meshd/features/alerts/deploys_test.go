package alerts

import (
	"fmt"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestResultsOfDeploys(t *testing.T) {
	simulate(t, func(w *world) {
		deploy := func(number uint64, result store.Result, retried time.Time) {
			w.save(&store.Deploy{ID: fmt.Sprint(number), Stack: "shop", Number: number, Author: "ann", Result: result, Retried: retried})
		}
		var once time.Time
		deploy(1, store.Failed, once) // before the channel
		w.at(minute)
		all, blog := w.channel(store.Channel{Name: "all", Deploys: true}), w.channel(store.Channel{Name: "blog", Stack: "blog", Deploys: true})
		deploy(2, store.Pending, once)
		w.at(2 * minute)
		deploy(2, store.RolledOut, once)
		w.at(3 * minute)
		w.elect()
		deploy(3, store.Failed, once)
		w.at(4 * minute)
		deploy(3, store.RolledOut, time.Now())
		w.at(5 * minute)
		deploy(4, store.Replaced, once)
		w.at(6 * minute)
		deploy(5, store.Pending, once)
		w.at(2 * hour)
		all.want("2m0s deploy rolled_out", "3m0s deploy failed", "4m0s deploy rolled_out", "5m0s deploy replaced", "1h6m0s deploy unfinished")
		blog.want()
		w.ops.want()
	})
}
