package floating

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/floating/handover"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay/floating"
)

// nodePart is the feature's part of one node.
type nodePart struct {
	controller *Controller
	carrier    *handover.Carrier
}

func (m *Machine) openNode(n feature.Node) feature.NodePart {
	p := &nodePart{}
	p.carrier = handover.New(handover.Config{
		Self: n.ID, Nodes: n.Bulk, Balancer: m.Balancer, File: m.MovesFile, Logger: n.Log,
		Locate: p.locate, Follows: m.Follows, Reach: n.Liveness.Peers().Reach,
		Changed: func(draining []netip.Addr) {
			m.Dataplane.SetMoved(draining)
			p.controller.Wake()
		},
	})
	p.controller = NewController(Config{
		Machine: *m, NodeID: n.ID, Peers: n.Liveness.Peers(), Connected: n.Connected, Carrier: p.carrier, Logger: n.Log,
	})
	n.Liveness.Learn(p.controller.Gossip())
	return feature.NodePart{
		Start: p.start, Learn: p.learn, HandOver: p.controller.HandOver, Value: p.controller,
		Report: reporter(n.ID, p.controller.Statuses, n.Log),
	}
}

func (p *nodePart) locate(addr netip.Addr) handover.Place {
	a, holder, device := p.controller.Locate(addr)
	return handover.Place{Holder: holder, Candidates: a.Candidates, Device: device, Hook: a.Hook != "", HookTime: a.HookTime()}
}

func (p *nodePart) start(ctx context.Context) (stop func()) {
	stopCarrier, stopController := p.carrier.Start(ctx), p.controller.Start(ctx)
	return func() {
		stopController()
		stopCarrier()
	}
}

func (p *nodePart) learn(v agent.View) {
	p.carrier.SetCluster(v.Nodes, v.Networks)
	p.controller.Learn(v)
}

// reporter tells the manager of a session about the addresses, and again after each change. It sends nothing in a cluster without them.
func reporter(nodeID string, statuses func() ([]floating.Status, <-chan struct{}), log *slog.Logger) agent.Reporter {
	return func(ctx context.Context, call func(path string, report any) error) error {
		var sent AddressReport
		for failures := 0; ; {
			all, changed := statuses()
			report := AddressReport{Statuses: all}.Of(nodeID)
			var retry <-chan time.Time
			if failures > 0 || !slices.Equal(report.Statuses, sent.Statuses) { // a call that failed may still have been stored
				if err := call(PathAddresses, report); err != nil {
					log.Debug("cannot report floating addresses, retrying", "error", err)
					failures++
					retry = time.After(agent.DefaultBackoff().Delay(failures))
				} else {
					sent, failures = report, 0
				}
			}
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-changed:
			case <-retry:
			}
		}
	}
}

// registerCalls lets managers ask which addresses this node holds now.
func (m *Machine) registerCalls(calls *http.ServeMux) {
	calls.HandleFunc("GET "+PathAddresses, func(w http.ResponseWriter, _ *http.Request) {
		c, found := member.Part[*Controller](m.Cluster.Parts())
		if !found {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		all, _ := c.Statuses()
		rpc.Reply(w, AddressReport{Statuses: all}.Of(c.cfg.NodeID))
	})
}
