package store_test

import (
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestAdvance(t *testing.T) {
	s, p := storetest.New()
	svc := &store.Service{}
	svc.ID, svc.Spec.Name = "web", "web"
	storetest.Create(t, s, p, svc)
	s.Advance(1000)
	set := func(label string) {
		storetest.Do(t, s, s.Local(), func(tx *store.Tx) {
			next := *tx.Service("web")
			next.Spec.Labels = map[string]string{"is": label}
			tx.Update(&next)
		})
	}
	set("a")
	s.View(func(v *store.View) {
		now := v.Service("web")
		if v.Index() != 1001 || store.Version(now) != 1001 || v.ServiceByName("web") != now || v.Current(now, 1000) {
			t.Errorf("index %d, version %d, version 1000 is current: %v", v.Index(), store.Version(now), v.Current(now, 1000))
		}
	})
}
