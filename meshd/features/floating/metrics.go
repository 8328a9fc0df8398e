package floating

import (
	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/orchestrator/store"
)

type metrics struct{ held, standby, moves *metric.Desc }

func newMetrics() metrics {
	return metrics{
		held: metric.Gauge("address_held",
			"1 if one node is known to hold the floating IP, and no other machine has it.", "address"),
		standby: metric.Gauge("address_standby_nodes", "Nodes that are ready to take the floating IP over.", "address"),
		moves:   metric.Counter("address_moves_total", "Changes of the node that holds the floating IP.", "address"),
	}
}

// Collect implements feature.Metrics.
func (m metrics) Collect(s metric.Sink, v *store.View) {
	for _, stored := range v.Addresses() {
		if stored.Pending {
			continue
		}
		a := Summarize(v, stored, nil)
		s.Value(m.held, metric.Bool(a.Held()), a.Address.String())
		s.Value(m.standby, float64(len(a.Standby)), a.Address.String())
		s.Count(m.moves, a.Moves, a.Address.String())
	}
}
