package pinning

import (
	"strconv"
	"testing"

	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/limits"
)

func TestChoicesAreLimited(t *testing.T) {
	p := New(nil, nil, nil)
	for i := range limits.Lookups + 1 {
		p.remember(t.Context(), sources.Name{Tag: strconv.Itoa(i)}, choice{})
	}
	if _, oldest := p.choices[keyOf(t.Context(), sources.Name{Tag: "0"})]; oldest || len(p.choices) != limits.Lookups {
		t.Errorf("got %d choices, with the oldest: %v; want the newest %d", len(p.choices), oldest, limits.Lookups)
	}
}
