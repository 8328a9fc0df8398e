package dashboard

import (
	"cmp"
	"slices"

	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// Refusal counts connections that network policy has refused lately. From and To are like Edge.From. Source and Destination are names.
type Refusal struct {
	From        string `json:"from"`
	To          string `json:"to"`
	Source      string `json:"source"`
	Destination string `json:"destination"`
	Port        string `json:"port"`
	Reason      string `json:"reason"`
	Count       uint64 `json:"count"`
}

// maxRefusals limits the refusals sent to a page. The most frequent are kept.
const maxRefusals = 500

// refusalsOf adds up the refusals of all nodes.
func refusalsOf(v *store.View, samples map[string]sample) (out []Refusal) {
	counts := map[connections.Key]uint64{}
	for _, s := range samples {
		for _, e := range s.Refusals[:min(len(s.Refusals), observe.MaxRefusals)] {
			if e.Bounded() {
				counts[e.Key] += e.Count
			}
		}
	}
	for k, n := range counts {
		out = append(out, Refusal{peerKey(v, k.From), peerKey(v, k.To), connections.PeerText(k.From), connections.PeerText(k.To), k.PortText(), string(k.Reason), n})
	}
	slices.SortFunc(out, func(a, b Refusal) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Destination, b.Destination), cmp.Compare(a.Port, b.Port))
	})
	return out[:min(len(out), maxRefusals)]
}

func peerKey(v *store.View, p policy.Peer) string {
	switch s := v.ServiceByName(p.Name); {
	case p.Kind == policy.Service && s != nil:
		return key(kindService, s.ID)
	case p.Kind == policy.Service:
		return "" // it has no box on the map
	case p.Kind == policy.Container:
		return fromContainer
	case p.Kind == policy.Node:
		return key(kindNode, "")
	}
	return fromOutside
}
