package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/limits"
)

func TestFailedLookupsAreLimited(t *testing.T) {
	e := &Engine{lookups: lookups{map[string]*FailedLookup{}, map[string]*FailedLookup{}}}
	for i := range limits.Lookups {
		f := &FailedLookup{at: time.Now()}
		e.lookups.byImage[fmt.Sprint(i)], e.lookups.byRegistry[fmt.Sprint(i)] = f, f
	}
	e.recordLookup("app", &FailedLookup{unreachable: true}, time.Now())
	if n := max(len(e.lookups.byImage), len(e.lookups.byRegistry)); n > limits.Lookups || e.FailedLookup("app") == nil {
		t.Errorf("got %d failures, want the newest %d", n, limits.Lookups)
	}
}
