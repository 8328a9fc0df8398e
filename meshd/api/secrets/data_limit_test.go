package secrets

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/orchestrator/limits"
)

func TestTotalDataLimit(t *testing.T) {
	h := configHandlers()
	largest := payload{}
	largest.spec.Data = make([]byte, limits.Config)
	var all []payload
	for len(all) < limits.Data/limits.Config {
		all = append(all, largest) // without a copy of the data
	}
	if err := h.checkSize(all, 1); err != nil {
		t.Error(err)
	}
	if err := h.checkSize(all, limits.Config); err == nil || !strings.Contains(err.Error(), "data of all configs") {
		t.Errorf("above the limit: %v", err)
	}
}
