package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/orchestrator/admission"
)

// A machine's address may change, for example with a new DHCP lease. The certificate identifies the node at any address, so the node
// only has to restart. Its new session reports the address for overlay traffic to the managers, which send it to the other nodes. A
// manager also updates its address in raft.

// ErrMoved is the reason why a node ends when its machine's address has changed.
var ErrMoved = errors.New("this machine's address has changed")

const (
	// moveSettle is how long an address must be missing, since DHCP clients remove the old one before they add the new one. It is
	// much shorter than a node's lease.
	moveSettle = 250 * time.Millisecond
	// movePoll is how often addresses are checked without a notification.
	movePoll = 10 * time.Second
	// moveRetry is the pause before keepRaftAddress tries again.
	moveRetry = time.Second
)

// awaitMove returns ErrMoved when the machine's address has changed for at least moveSettle.
func (n *Node) awaitMove(ctx context.Context) error {
	wait := time.Duration(0)
	for suspected := false; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-n.cfg.Moved:
			wait = moveSettle
			continue
		case <-time.After(wait):
		}
		rec, moved := n.CurrentAddresses()
		if moved && suspected {
			return fmt.Errorf("%w: from %s to %s", ErrMoved, n.Record().DataAddr, rec.DataAddr)
		}
		suspected, wait = moved, tick.Next(movePoll)
		if moved {
			wait = moveSettle
		}
	}
}

// CurrentAddresses returns the record with the machine's current addresses, and reports whether any of them has changed.
func (n *Node) CurrentAddresses() (Record, bool) {
	n.mu.Lock()
	next := n.location.next
	n.mu.Unlock()
	if next != nil {
		return *next, true
	}
	ifs, err := machine.Interfaces()
	if err != nil {
		return n.Record(), false
	}
	n.changeRecord(func(rec *Record) { *rec = rec.withDevices(ifs) })
	return n.Record().Moved(ifs)
}

// LostAddress reports whether the machine lacks an address that it had, and that Moved cannot follow. If that is only the advertised one,
// it also returns the address from which the machine calls the managers.
func (n *Node) LostAddress(ctx context.Context) (instead netip.Addr, lost bool) {
	rec := n.Record()
	if rec.DataAddr != rec.AdvertiseAddr.Addr() && rec.DataDevice != "" && !machine.Has(rec.DataAddr) {
		return instead, true
	}
	if lost = rec.LacksAddress(); lost {
		instead, _ = machine.SourceTowards(ctx, addrsOf(append(n.others(), n.preferred()...)), n.cfg.Ports.Control)
	}
	return instead, lost
}

// keepRaftAddress reports this manager's new address to the leader after a move. The leader connects to the address before it uses it.
// keepRaftAddress returns when raft has the address.
func (n *Node) keepRaftAddress(ctx context.Context) error {
	var err error // after an error, the address may be in an entry that is never committed
	for ctx.Err() == nil {
		rec := n.Record()
		if at := n.Manager.AddrOf(rec.NodeID); at == rec.AdvertiseAddr.String() && err == nil {
			return nil
		} else if at != "" { // without an address, the manager is still joining
			n.log.Info("reporting new address to the managers", "address", rec.AdvertiseAddr, "before", at)
			if err = n.reportAddress(ctx, rec); err != nil {
				n.log.Warn("cannot report new address to the managers yet", "error", err, "retry", moveRetry)
			}
		}
		tick.Sleep(ctx, moveRetry)
	}
	return nil
}

// reportAddress sends the address to any other manager, which forwards it to the leader. The leader updates its own address itself.
func (n *Node) reportAddress(ctx context.Context, rec Record) error {
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	if n.Manager.IsLeader() {
		return n.Manager.AddVoter(ctx, rec.NodeID, rec.AdvertiseAddr.String())
	}
	managers := n.others()
	if id, addr := n.Manager.Leader(); id != "" { // the others may have moved, too
		managers = slices.Insert(managers, 0, swarm.Peer{NodeID: id, Addr: addr})
	}
	return tryManagers(ctx, managers, func(addr string) error {
		ctx, cancel := context.WithTimeout(ctx, StartTimeout/3)
		defer cancel()
		return admission.JoinRaft(ctx, n.Client, addr, rec.AdvertiseAddr.String())
	})
}
