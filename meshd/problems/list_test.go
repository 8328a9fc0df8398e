package problems

import (
	"fmt"
	"slices"
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestNoStackCrowdsOutAnother(t *testing.T) {
	var all []*store.Problem
	for i := range 2 * maxPerCheck {
		all = append(all, &store.Problem{ID: fmt.Sprint(i), Subject: store.Subject{Stack: "shop"}})
	}
	bank := &store.Problem{ID: "bank", Subject: store.Subject{Stack: "bank"}}
	st, _ := storetest.New()
	st.View(func(v *store.View) { all = bounded(v, append(all, bank)) })
	if len(all) != maxPerCheck+2 || !slices.Contains(all, bank) {
		t.Errorf("got %d problems, want %d of shop, that of bank, and one that counts the rest", len(all), maxPerCheck)
	}
}
