package services

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// collectRequests returns the requests from and to the service with an ID, or those of all services if the ID is empty.
func collectRequests(ctx context.Context, from *store.Store, nodes http.RoundTripper, service string) usage.RequestReport {
	var asked []*store.Node
	from.View(func(v *store.View) { asked = v.Nodes() })
	out, sums := usage.RequestReport{Requests: []usage.Requests{}}, map[measure.Key]*measure.Sum{}
	rpc.AskAll(ctx, asked, askLimits, tunnel.Ask[[]measure.Sample](nodes, usage.NodeRequestsPath), func(i int, samples []measure.Sample, err error) {
		if err != nil {
			out.Missing = append(out.Missing, usage.Missing{NodeID: asked[i].ID, Node: asked[i].Hostname(), Reason: whyNoRequests(err)})
		}
		from.View(func(v *store.View) {
			for _, s := range samples {
				if k, ok := shownAs(v, s.Key, service); ok {
					sums[k] = cmp.Or(sums[k], &measure.Sum{})
					sums[k].Add(s)
				}
			}
		})
	})
	for k, sum := range sums {
		out.Requests = append(out.Requests, usage.Requests{Key: k, Figures: sum.Figures()})
	}
	slices.SortFunc(out.Requests, func(a, b usage.Requests) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Caller, b.Caller), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Path, b.Path))
	})
	slices.SortFunc(out.Missing, func(a, b usage.Missing) int { return cmp.Compare(a.Node, b.Node) })
	return out
}

func whyNoRequests(err error) string {
	if errors.Is(err, tunnel.Status(http.StatusInternalServerError)) {
		return "its HTTP proxy does not respond"
	}
	return protocol.Truncate(err.Error(), protocol.MaxStatusText)
}

// shownAs returns the key under which a series appears in the report about a service, and whether it does.
func shownAs(v *store.View, k measure.Key, service string) (measure.Key, bool) {
	to, caller := v.ServiceByName(k.Service), v.ServiceByName(k.Caller)
	unknown := caller == nil && k.Caller != ""
	if to == nil || unknown && !v.SeesStack("") {
		return k, false
	}
	if unknown && k.Caller != measure.Containers {
		k.Caller = measure.Others
	}
	k.Host, k.Path = protocol.Truncate(k.Host, protocol.MaxStatusText), protocol.Truncate(k.Path, protocol.MaxStatusText)
	return k, service == "" || to.ID == service || caller != nil && caller.ID == service
}
