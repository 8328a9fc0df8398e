package proxy

import (
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
)

func TestRequestsWaitWhileTasksAreHeld(t *testing.T) {
	for _, c := range []struct{ hold, want time.Duration }{{0, waitTime}, {time.Minute, time.Minute + waitTime}, {time.Hour, holdTime}} {
		synctest.Test(t, func(t *testing.T) {
			p := &Proxy{}
			set := func(held bool) *view {
				s := routing.Service{ID: "shop", Name: "shop", Labels: map[string]string{label.HTTPHost: "shop.example"}, Held: held}
				return p.view.Swap(newView(routing.State{Services: []routing.Service{s}}, p.view.Load()))
			}
			set(c.hold > 0)
			x := &exchange{proxy: p, view: p.view.Load(), target: p.view.Load().targets["shop/"], start: time.Now()}
			x.host, x.request = "shop.example", httptest.NewRequest("GET", "/", nil)
			defer time.AfterFunc(c.hold, func() { close(set(false).replaced) }).Stop()
			for x.await(t.Context(), nil) {
				time.Sleep(time.Millisecond)
			}
			if got := time.Since(x.start).Round(time.Second); got != c.want {
				t.Errorf("with a hold of %v, a request waited %v, want %v", c.hold, got, c.want)
			}
		})
	}
}
