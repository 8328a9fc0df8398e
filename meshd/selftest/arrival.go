package selftest

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/doctor/linkwatch"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Register registers the handlers for the requests of managers.
func Register(calls *http.ServeMux, e *Examiner) {
	calls.Handle("GET "+report.ProofPath, rpc.RawHandler(func(r *http.Request) ([]doctor.Finding, error) { return e.proveNow(r.Context()) }))
	calls.Handle("GET "+linkwatch.NodePath, e.cfg.Links)
	calls.HandleFunc("GET "+arrival.InterfacesPath, func(w http.ResponseWriter, _ *http.Request) { rpc.Reply(w, e.cfg.Dataplane.Interfaces()) })
	calls.Handle("GET "+arrival.FirewallPath, rpc.RawHandler(func(*http.Request) (plan.Firewall, error) { return e.cfg.Dataplane.Firewall() }))
	calls.HandleFunc("GET "+arrival.TaskPath+"{id}", func(w http.ResponseWriter, r *http.Request) {
		rpc.Reply(w, e.listeners(r.Context(), r.PathValue("id")))
	})
}

// listeners checks where a task listens, or all serving tasks if id is empty. Of the replicas with the same kind of finding, it reports one.
func (e *Examiner) listeners(ctx context.Context, id string) (out []doctor.Finding) {
	ctx, cancel := context.WithTimeout(ctx, dataTimeout)
	defer cancel()
	view, reported := e.cfg.Dataplane.View(), map[string]bool{}
	ingress := slices.IndexFunc(view.Networks, func(n protocol.Network) bool { return n.Ingress })
	if ingress < 0 {
		return nil
	}
	for _, at := range view.Networks[ingress].Endpoints {
		i := slices.IndexFunc(view.Tasks, func(t protocol.Assignment) bool { return t.Task.ID == at.TaskID })
		if i < 0 || at.ServiceID == "" || at.State != protocol.EndpointServing || id != "" && id != at.TaskID {
			continue
		}
		for _, f := range e.listenersOf(ctx, view.Tasks[i], at) {
			if kind := at.ServiceID + f.Advice; !reported[kind] {
				out, reported[kind] = append(out, f), true
			}
		}
	}
	return out
}

func (e *Examiner) listenersOf(ctx context.Context, t protocol.Assignment, at protocol.Endpoint) []doctor.Finding {
	name, ports := strings.TrimSuffix(at.Name, "."+at.TaskID), plan.Arrivals(t, at)
	if len(ports) == 0 {
		return nil
	}
	l, err := netns.Inspect(ctx, e.cfg.Runner.Engine, at.ContainerID)
	if err != nil {
		return []doctor.Finding{
			{Check: arrival.ListenCheck, Level: doctor.Skipped, Says: fmt.Sprintf("cannot see where task %s listens: %v", name, err)},
		}
	}
	return arrival.Listeners(name, ports, l)
}

// dataTimeout keeps an engine that hangs from delaying the other findings.
const dataTimeout = 5 * time.Second
