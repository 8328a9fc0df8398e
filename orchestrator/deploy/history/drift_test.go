package history

import (
	"slices"
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestDeployThatUndoesAChangeIsRecorded(t *testing.T) {
	s, p := storetest.New()
	b, web := Book{s, p}, &store.Service{}
	web.ID, web.Spec.Name = "web", "shop_web"
	storetest.Create(t, s, p, &store.Cluster{Level: store.Floor}, web)
	set := func(version string) {
		storetest.Do(t, s, p, func(tx *store.Tx) {
			next := *tx.Service("web")
			next.Spec.Labels = map[string]string{store.StackLabel: "shop", "version": version}
			tx.Update(&next)
		})
	}
	deploy := func(id string) {
		if err := b.Open(t.Context(), store.Deploy{ID: id, Stack: "shop"}); err != nil {
			t.Fatal(err)
		}
		set("of the file")
		if err := b.Close(t.Context(), id, true); err != nil {
			t.Fatal(err)
		}
	}
	want := func(newest string, before, since []string) {
		t.Helper()
		s.View(func(v *store.View) {
			if d := last(v.DeploysOf("shop")); d.ID != newest || !slices.Equal(d.Drift, before) || !slices.Equal(Drift(v, "shop"), since) {
				t.Errorf("deploy %q has %v before and %v since; want %q, %v, %v", d.ID, d.Drift, Drift(v, "shop"), newest, before, since)
			}
		})
	}
	deploy("first")
	set("by hand")
	want("first", nil, []string{"shop_web"})
	deploy("second")
	deploy("repeated")
	want("second", []string{"shop_web"}, nil)
}
