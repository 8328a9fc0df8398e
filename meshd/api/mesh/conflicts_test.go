package mesh

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestConflicts(t *testing.T) {
	first, second := &store.Node{}, &store.Node{}
	first.ID, first.Description.Hostname = "one", "web"
	second.ID, second.Description.Hostname = "two", "other"
	d := identity.Decide([]*store.Node{first, second}, second, identity.Claim{Hostname: "web"})
	second.Description.Hostname, second.Status.Message = d.Hostname, d.Conflict
	found := conflicts([]*store.Node{first, second})
	if len(found) != 1 || found[0].Level != doctor.Problem || !strings.Contains(found[0].Says, "node one had the hostname web first") {
		t.Errorf("found %+v", found)
	}
}
