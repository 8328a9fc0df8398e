// Package scaling implements scale to zero and autoscaling. A service with the label mesh.idle sleeps while nobody uses it, and the next
// connection wakes it. With the label mesh.scale, the number of replicas follows the load. See docs/scaling.md for the manual.
//
//   - Package meter measures the use of services on each node.
//   - Package wake holds the connections to sleeping services on each node, and asks the leader to wake them.
//   - Package demand has the messages between the nodes and the leader.
//   - Package sleep decides on the leader when a service sleeps and wakes.
//   - Package autoscale decides on the leader how many replicas a service gets.
//
// Users control the feature with labels, so it has no endpoints of its own and no commands in cmd/meshctl. meshd/features/web measures and
// holds HTTP requests in the proxy.
//
// The core keeps the stored types store.Sleep and store.Scaling, and the parser of the labels (orchestrator/label/elastic).
// orchestrator/leader/services and orchestrator/agent handle the tasks of sleeping services, each in its sleep.go. meshd/plan/hold.go
// computes where connections wait, and ipvs/ebpf/hold.go passes them to package wake, which meshd/dataplane.go opens. Handlers, such as
// those of meshd/features/forward, wake a service through member.Waker. cmd/meshctl/dockercmd/sleep.go shows sleep in Docker's commands.
package scaling

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/scaling/autoscale"
	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/meshd/features/scaling/meter"
	"github.com/meshd/meshd/meshd/features/scaling/sleep"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Feature returns the feature. m is nil in a daemon without a data plane.
func Feature(m *meter.Meter) feature.Feature {
	f := feature.Feature{
		Checks:  func() []check.Check { return []check.Check{check.EachService(wasScaled, checkScaling)} },
		Manager: extendManager,
	}
	if m != nil {
		f.Run = m.Run
		f.Calls = func(calls *http.ServeMux) { calls.Handle("POST "+demand.NodePath, rpc.Handler(m.Report)) }
	}
	return f
}

func extendManager(m *feature.Manager) {
	s := sleep.NewServer(sleep.Config{Store: m.Store, Leader: m.Leader, Nodes: m.Nodes, Log: m.Log})
	s.Register(m.Server)
	m.Parts = append(m.Parts, member.Waker(waker{s}))
	m.Lead("sleep", s.Lead)
	m.Lead("autoscale", func(ctx context.Context, term store.Proposer) error {
		return autoscale.Run(ctx, autoscale.Config{Store: m.Store, Proposer: term, Nodes: m.Nodes, Fits: withinLimits, Log: m.Log})
	})
}

type waker struct{ *sleep.Server }

// WhyAwake implements member.Waker.
func (w waker) WhyAwake(ctx context.Context, serviceIDs []string) map[string]string {
	texts := map[string]string{}
	for id, why := range w.Server.WhyAwake(ctx, serviceIDs) {
		texts[id] = why.String()
	}
	return texts
}

// AskLeader returns the function with which a node asks the leader to start the tasks of a sleeping service.
func AskLeader(cluster *node.Current) func(context.Context, demand.Wake) error {
	return func(ctx context.Context, r demand.Wake) error {
		client, manager, err := cluster.Manager(ctx)
		if err != nil {
			return err
		}
		return client.Call(ctx, manager, demand.WakePath, r, &struct{}{})
	}
}
