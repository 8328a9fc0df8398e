package dashboard

import (
	"slices"
	"testing"

	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

func TestRefusalsOfNodesAreAdded(t *testing.T) {
	k := connections.Key{From: policy.Peer{Kind: policy.Container, Name: "shell"}, To: policy.Peer{Kind: policy.Name, Name: "a.example"}, Lookup: true}
	s := sample{Activity: observe.Activity{Refusals: []connections.Entry{{Key: k, Count: 2}, {Key: connections.Key{Reason: "invented"}}}}}
	want := []Refusal{{From: fromContainer, To: fromOutside, Source: "container/shell", Destination: "a.example", Port: "lookup", Count: 4}}
	store.New().View(func(v *store.View) {
		if got := compare(v, nil, map[string]sample{"a": s, "b": s}).Refusals; !slices.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
