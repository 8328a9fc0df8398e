package observe

import (
	"cmp"

	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/meshd/report"
)

// Links returns the paths to other nodes.
func (o *Observer) Links() []report.Peer { return o.Peers() }

// linkDescs describes the metrics of the paths to other nodes.
type linkDescs struct{ up, roundTrip, loss, mtu *metric.Desc }

func newLinkDescs() linkDescs {
	return linkDescs{
		up:        metric.Gauge("link_up", "1 if the path to the node works, 0 if it is broken. Unmeasured paths have none.", "node", "path"),
		roundTrip: metric.Gauge("link_round_trip_seconds", "Shortest time until the node responded to one of the last probes.", "node", "path"),
		loss:      metric.Gauge("link_loss_ratio", "Share of about the last hundred probes to the node that got no response.", "node", "path"),
		mtu:       metric.Gauge("link_mtu_bytes", "Largest packet that passes between this machine and the node.", "node", "path"),
	}
}

// maxLinkSeries limits the working paths that have metrics. A thousand nodes have a million paths.
const maxLinkSeries = 50

func (d linkDescs) collect(s metric.Sink, peers []report.Peer, v View) {
	names := nodeLabels(v.Nodes)
	for i, p := range peers {
		if p.State == report.LinkUnmeasured || p.State == report.LinkOK && i >= maxLinkSeries {
			continue
		}
		name := cmp.Or(names[p.Node], p.Node)
		s.Value(d.up, metric.Bool(p.State == report.LinkOK), name, p.Path)
		s.Value(d.loss, p.Loss, name, p.Path)
		if p.RoundTrip > 0 {
			s.Value(d.roundTrip, p.RoundTrip.Seconds(), name, p.Path)
		}
		if p.MTU > 0 {
			s.Value(d.mtu, float64(p.MTU), name, p.Path)
		}
	}
}
