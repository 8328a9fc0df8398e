package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/manager"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// A manager without a leader greets the managers that it knows, and those that these know. So they find each other as long as one has kept
// its address. Otherwise a user names addresses with Reconnect. An address proves nothing: the certificate says who is there.

const (
	// hintsFor is how long a node tries the addresses of Reconnect.
	hintsFor = time.Hour
	// ReconnectTimeout is how long Reconnect should wait.
	ReconnectTimeout = 40 * time.Second
	// searchTimeout limits the calls to one address, and searchAtOnce the addresses that are called at the same time.
	searchTimeout, searchAtOnce = 10 * time.Second, 64
)

// Reconnect lets a node find its cluster at the addresses of other nodes, and gives a manager a certificate if its own has expired. It
// returns nil when the node is connected. After an error, the node keeps trying.
func (n *Node) Reconnect(ctx context.Context, nodes []netip.AddrPort) error {
	if n.Manager != nil && (time.Now().After(n.Keeper.NotAfter()) || time.Now().Before(n.Keeper.NotBefore())) {
		n.provisional.Store(true)
		if err := n.Manager.RenewAlone(ctx); err != nil {
			return fmt.Errorf("renew this manager's expired certificate: %w", err)
		}
	}
	var hints []string
	var hosts []netip.Addr
	for _, a := range nodes {
		hints, hosts = append(hints, a.String()), append(hosts, a.Addr())
	}
	if err := n.cfg.Firewall.Allow(hosts); err != nil {
		return fmt.Errorf("open the firewall for the other nodes: %w", err)
	}
	n.mu.Lock()
	n.hints, n.hintsUntil = hints, time.Now().Add(hintsFor)
	n.mu.Unlock()
	found, reasons := n.search(ctx)
	if instead, lost := n.LostAddress(ctx); lost {
		return rpc.Errorf(errdefs.ErrUnavailable, "this machine no longer has the address of its node; name the new one: %s",
			strings.Join(append([]string{report.Readdress(instead)}, hints...), " "))
	}
	accepted := func() bool { return n.connected() && !n.provisional.Load() && n.Keeper.Identity().Role == n.RunsAs() }
	hopeful := found || len(n.others()) == 0 || n.connected()
	for !accepted() || !n.listed.Load() {
		switch ended, err := n.Ended(); {
		case ended:
			return cmp.Or(err, errors.New("this node has stopped"))
		case hopeful && tick.Sleep(ctx, lostPoll/5):
		case accepted():
			return rpc.Errorf(errdefs.ErrUnavailable, "the managers still have the address %s for another node. "+
				"Run the same command there, or remove that node if it is gone", n.Record().DataAddr)
		default:
			return rpc.Errorf(errdefs.ErrUnavailable, "this node is not connected yet, and keeps trying for an hour. "+
				"Run the same command on the other nodes.%s", strings.Join(reasons, ""))
		}
	}
	return nil
}

// searchManagers searches while a manager has no leader, or a worker has hints but no session.
func (n *Node) searchManagers(ctx context.Context) error {
	for lost := false; tick.Wait(ctx, demotedPoll); {
		if n.Manager == nil {
			n.Agent.AwaitLoss(ctx)
		}
		if lost && !n.connected() && (n.Manager != nil || len(n.currentHints()) > 0) {
			n.search(ctx)
		}
		lost = !n.connected()
	}
	return nil
}

func (n *Node) currentHints() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Now().After(n.hintsUntil) {
		return nil
	}
	return n.hints
}

// search calls each address once. It reports whether another manager has responded, and returns a sentence for each address that has not.
func (n *Node) search(ctx context.Context) (found bool, reasons []string) {
	rec := n.Record()
	tried := map[string]bool{rec.AdvertiseAddr.String(): true}
	for next := append(addrsOf(n.others()), n.currentHints()...); len(next) > 0 && !n.connected(); {
		addrs := slices.DeleteFunc(next, func(a string) bool {
			again := tried[a]
			tried[a] = true
			return again
		})
		next = nil
		rpc.AskAll(ctx, addrs, rpc.Fanout{Parallel: searchAtOnce, Each: searchTimeout}, n.greet, func(i int, known []swarm.Peer, err error) {
			if found, next = found || len(known) > 0, append(next, addrsOf(known)...); err != nil {
				why, _ := explainSilence(err)
				reasons = append(reasons, " "+addrs[i]+": "+why+".")
			}
		})
	}
	slices.Sort(reasons)
	return found, reasons
}

// greet uses the manager at an address, if there is another one. It returns that manager, and those that it knows.
func (n *Node) greet(ctx context.Context, addr string) ([]swarm.Peer, error) {
	rec := n.Record()
	id, err := n.Client.IdentifyNode(ctx, addr)
	if err != nil || id.Role != certs.RoleManager || id.NodeID == rec.NodeID {
		return nil, err
	}
	peer := swarm.Peer{NodeID: id.NodeID, Addr: addr}
	if !slices.Contains(rec.Managers, peer) {
		n.useManager(peer)
	}
	if n.Manager == nil {
		return []swarm.Peer{peer}, nil
	}
	var redirecting sync.WaitGroup
	redirecting.Go(func() { n.Manager.Redirect(ctx, id.NodeID, addr) })
	g, _ := manager.Greet(ctx, n.Client, addr, rec.AdvertiseAddr.String()) // a manager that fails here can still vote
	redirecting.Wait()
	misplaced := func(p swarm.Peer) bool { // at any other address is the machine that has replaced this one
		return p.NodeID == rec.NodeID && p.Addr != rec.AdvertiseAddr.String() && (n.cfg.NewAddress || consensus.IsVacated(p.Addr))
	}
	if slices.ContainsFunc(g.Managers, misplaced) {
		// This manager's own log may have the right address, so that keepRaftAddress does nothing. The next round tries again.
		_ = admission.JoinRaft(ctx, n.Client, addr, rec.AdvertiseAddr.String())
	}
	return append(g.Managers, peer), nil
}

// useManager puts a manager first in the record, in place of those with the same ID or address. A worker asks it for the next session.
func (n *Node) useManager(p swarm.Peer) {
	n.changeRecord(func(rec *Record) {
		others := slices.DeleteFunc(slices.Clone(rec.Managers), func(o swarm.Peer) bool { return o.NodeID == p.NodeID || o.Addr == p.Addr })
		rec.Managers = append([]swarm.Peer{p}, others...)
	})
	n.cfg.Firewall.SetManagers(n.Record().Managers)
	if n.Manager == nil {
		n.Agent.AddManager(p)
	}
}
