package scope

import (
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestOnlyAddedReferencesAreConfined(t *testing.T) {
	labels := func(name, note string) map[string]string {
		return map[string]string{label.After: name, label.HTTPHost: "a.test", label.HTTPForwardAuth: name, "note": note}
	}
	old := &store.Service{}
	old.Spec.Labels = labels("admins", "at first")
	for _, step := range []struct{ name, want string }{{"admins", ""}, {"a", "a"}, {"b", "b a"}, {"b", "b"}, {"admins", "admins b"}} {
		next := *old
		next.PreviousSpec, next.Spec.Labels = &old.Spec, labels(step.name, step.want)
		confine(old, &next)
		got, want := next.Confined, strings.Fields(step.want)
		if !slices.Equal(got.After, want) || !slices.Equal(got.ForwardAuth, want) || got.ShortName {
			t.Errorf("with %s: got %+v, want %q", step.name, got, want)
		}
		old = &next
	}
	if confine(nil, old); !old.Confined.ShortName {
		t.Error("other stacks find a deployer's new service by its short name")
	}
}
