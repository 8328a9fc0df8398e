package observe

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/routing/measure"
)

// Activity is what a node is busy with. Who asks twice can compute rates from the counters.
type Activity struct {
	Load Load
	// Traffic contains the services whose connections this node balances.
	Traffic []Traffic
	// Routes contains the routes of the node's HTTP proxy that have had a request. It is nil if they are not known.
	Routes map[string]Requests
	// Samples has the requests of the last minute, including calls between services.
	Samples []measure.Sample `json:",omitempty"`
	// Refusals are the latest ones of network policy.
	Refusals []connections.Entry `json:",omitempty"`
}

// Traffic is one way to a service: a virtual IP, or a published port.
type Traffic struct {
	// Way identifies it among those of the node.
	Way     string
	Service string
	// Connections and Failures count since the node began to balance the service.
	Connections, Failures uint64
	Clients               []Client
}

// Client is a source of connections, with one port of the service.
type Client struct {
	Origin string // as in Flow
	// Service is the ID of the client's own service, or empty.
	Service string `json:",omitempty"`
	Port    uint16
	// Open is the number of open connections, and Recent that of new ones in the last seconds.
	Open, Recent int
}

// maxClients is the number of clients that the report has for each way to a service, the busiest first.
const maxClients = 100

// Activity returns the load of the node, the connections to services that it balances, and the requests to its HTTP proxy.
func (o *Observer) Activity(ctx context.Context) (Activity, error) {
	load, err := o.load()
	if err != nil {
		return Activity{}, err
	}
	stats, err := o.Balancer.Stats()
	if err != nil {
		return Activity{}, err
	}
	uses, err := o.Balancer.Uses()
	if err != nil {
		return Activity{}, err
	}
	clients := clientsOf(o.Dataplane.Snapshot(), uses)
	out := Activity{Load: load, Routes: proxied{o.Proxy}.requests(), Refusals: o.recentRefusals()}
	if out.Routes != nil { // do not wait twice for a proxy that hangs
		out.Samples, _ = o.Proxy.Requests(ctx) // the other figures are useful without them
	}
	out.Samples = append(out.Samples, o.Responses.Samples()...)
	for _, s := range stats.Services {
		t := Traffic{Way: fmt.Sprint(s.Key), Service: s.Name, Connections: s.Connections, Clients: clients[s.Key]}
		for _, b := range s.Backends {
			t.Failures += b.Refusals + b.Timeouts + b.Resets
		}
		if t.Connections > 0 || len(t.Clients) > 0 {
			out.Traffic = append(out.Traffic, t)
		}
	}
	return out, nil
}

// clientsOf counts connections by their service and their client.
func clientsOf(v View, uses []ebpf.Use) map[ipvs.Key][]Client {
	type client struct {
		origin, service string
		port            uint16
	}
	services := map[ownerKey]string{}
	for _, n := range v.Networks {
		for _, e := range n.Endpoints {
			for _, a := range e.Addrs {
				services[ownerKey{n.VNI, a}] = e.ServiceID
			}
		}
	}
	counts := map[ipvs.Key]map[client]*Client{}
	for _, u := range uses {
		if u.Open == 0 && u.Recent == 0 {
			continue
		}
		if v.Desired.IPVS.IsPortForward(u.Key) {
			continue // the HTTP proxy reuses its connections, so its requests are counted instead
		}
		c := client{string(u.Origin), "", u.Port}
		if u.Origin == ebpf.OriginContainer {
			c.service = services[ownerKey{u.Key.VNI, u.Client}]
		}
		if counts[u.Key] == nil {
			counts[u.Key] = map[client]*Client{}
		}
		n := counts[u.Key][c]
		if n == nil {
			n = &Client{Origin: c.origin, Service: c.service, Port: c.port}
			counts[u.Key][c] = n
		}
		n.Open += u.Open
		n.Recent += u.Recent
	}
	out := map[ipvs.Key][]Client{}
	for key, all := range counts {
		for _, n := range all {
			out[key] = append(out[key], *n)
		}
		slices.SortFunc(out[key], busiestFirst)
		out[key] = out[key][:min(len(out[key]), maxClients)]
	}
	return out
}

func busiestFirst(a, b Client) int {
	return cmp.Or(cmp.Compare(b.Recent, a.Recent), cmp.Compare(b.Open, a.Open), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Origin, b.Origin), cmp.Compare(a.Port, b.Port))
}
