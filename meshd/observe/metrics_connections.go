package observe

import (
	"net/netip"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/observe/metric"
)

// tableDescs describes the metrics of the tables of connections.
type tableDescs struct{ connections, limit, refused *metric.Desc }

func newTableDescs() tableDescs {
	return tableDescs{
		connections: metric.Gauge("connection_table_entries", "Connections that count towards the limit of the table.", "part"),
		limit:       metric.Gauge("connection_table_limit", "Number of connections at which the table refuses all new ones.", "part"),
		refused:     metric.Counter("connection_table_refused_total", "Attempts to connect for which the table had no room.", "part"),
	}
}

func (d tableDescs) collect(s metric.Sink, o *Observer) error {
	tables, err := o.Kernel.ConnectionTables()
	for part, t := range tables {
		s.Value(d.connections, float64(t.Connections), part)
		s.Value(d.limit, float64(t.Limit), part)
		s.Count(d.refused, t.Refused, part)
	}
	return err
}

// flows sends the numbers of connections of each current backend.
func (c *collector) flows(s metric.Sink, v View) error {
	uses, err := c.o.Balancer.Uses()
	if err != nil {
		return err
	}
	type series struct {
		key     ipvs.Key
		backend netip.Addr
		state   string
	}
	counts := map[series]int{}
	for _, u := range uses {
		counts[series{u.Key, u.Backend, flowOpen}] += u.Open
		counts[series{u.Key, u.Backend, flowClosing}] += u.Tracked - u.Open
	}
	for _, svc := range v.Desired.IPVS.Services {
		for _, b := range svc.Backends {
			for _, state := range []string{flowOpen, flowClosing} {
				at := series{svc.Key, b.Addr, state}
				if n := counts[at]; n > 0 && !v.Desired.IPVS.IsPortForward(svc.Key) {
					s.Value(c.descs.flows, float64(n), append(serviceLabels(v, svc.Key, svc.Name), b.Addr.String(), state)...)
				}
				delete(counts, at) // a backend may have several ports
			}
		}
	}
	return nil
}
