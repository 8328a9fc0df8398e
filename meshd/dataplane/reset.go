package dataplane

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/sockdiag"
)

const (
	// Packets get lost, and Linux responds to only two tickles a second.
	rounds, pause = 3, time.Second
	// silence is the time after which the server probes a client.
	silence = 2 * time.Second
)

// Resetter follows the primaries that a node's load balancer leads to.
//
// A load balancer resets a connection whose backend is gone when the next packet arrives. A client that is idle or waits for a response
// sends no packet, so the Resetter provokes one with a probe (a "tickle"). The probe does not harm connections to the task's own address,
// such as those for replication. The server does not see the reset. It is made to send keepalives instead, so that it releases its locks.
type Resetter struct {
	// Namespace opens the network namespace of the container with an address. It returns nil if the node has none.
	Namespace func(vni uint32, addr netip.Addr) (*os.File, error)
	Flows     func(keep func(ebpf.Flow) bool) ([]ebpf.Flow, error)
	Logger    *slog.Logger

	last    []plan.Primary
	devices []protocol.Device
	sync.WaitGroup
}

// Follow takes the state that the load balancer has just got. It works in the background, which Wait waits for.
func (r *Resetter) Follow(ctx context.Context, now []plan.Primary, containers []ipvs.Client) {
	former := slices.DeleteFunc(slices.Clone(r.last), func(p plan.Primary) bool { return slices.Contains(now, p) })
	if r.last = now; len(former) == 0 {
		return
	}
	r.Go(func() {
		for i := 0; i < rounds && (i == 0 || tick.Sleep(ctx, pause)); i++ {
			if err := cmp.Or(r.inside(former, containers, i == 0), r.outside(former)); err != nil {
				r.Logger.Warn("cannot reset all idle connections to a former primary", "error", err)
			}
		}
	})
}

// inside handles the clients of virtual IPs, and the server.
func (r *Resetter) inside(former []plan.Primary, containers []ipvs.Client, first bool) (err error) {
	for _, p := range former {
		for _, c := range containers {
			for _, a := range c.Addrs {
				if a.VNI == p.VNI && a.Addr != p.Addr {
					err = cmp.Or(err, r.inContainer(a.Addr, p, first))
				}
			}
		}
		err = cmp.Or(err, r.inContainer(p.Addr, p, first))
	}
	return err
}

func (r *Resetter) inContainer(own netip.Addr, p plan.Primary, first bool) error {
	return r.visit(ipvs.ClientAddr{VNI: p.VNI, Addr: own}, func(c *sockdiag.Conn, s sockdiag.Socket) bool {
		switch to := s.Remote.Addr(); {
		case to != p.Addr && to != p.VIP:
		case s.Connecting && first: // it has chosen a task that does not respond, and would try that one for two minutes
			_ = c.Destroy(s) // not every kernel can
		case !s.Connecting:
			_ = sockdiag.Tickle(s.Remote, s.Local) // like a loss on the way
		}
		return own == p.Addr
	})
}

// visit calls probe inside a container for each connection of an address. Those for which it returns true get keepalives.
func (r *Resetter) visit(a ipvs.ClientAddr, probe func(*sockdiag.Conn, sockdiag.Socket) bool) error {
	ns, err := r.Namespace(a.VNI, a.Addr)
	if ns == nil {
		return err
	}
	defer ns.Close()
	probed := map[sockdiag.Socket]time.Duration{}
	err = link.InContainer(ns, func() error {
		return sockdiag.EachConnection(a.Addr, func(c *sockdiag.Conn, s sockdiag.Socket) {
			if probe(c, s) {
				probed[s] = silence
			}
		})
	})
	if len(probed) > 0 {
		return sockdiag.KeepAlive(ns, probed)
	}
	return err
}

// outside handles the clients of published ports, of which the HTTP proxy is one.
func (r *Resetter) outside(former []plan.Primary) error {
	flows, err := r.Flows(func(f ebpf.Flow) bool {
		published := f.Origin != ebpf.OriginContainer || f.Key.Port != 0
		lost := slices.ContainsFunc(former, func(p plan.Primary) bool { return p.Addr == f.Backend.Addr() })
		return published && lost && f.Protocol == ipvs.TCP && !f.Closing
	})
	for _, f := range flows {
		_ = sockdiag.Tickle(f.To, f.Client) // as above
	}
	return err
}
