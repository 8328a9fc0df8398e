package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/manager"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// A clone is a machine that was made from a copy of a node's disk. Managers refuse it a session (package dispatcher). That is too late for
// the clone of a manager, which would vote or even lead, so that looks for its original before it opens raft.

const (
	// CloneReports is how often a clone that is held back reports itself.
	CloneReports = 10 * time.Second
	// originalTimeout limits the search if a running daemon has seen its address change, since its node is down meanwhile.
	originalTimeout = 400 * time.Millisecond
)

// FindOriginal returns rpc.ErrClone if this machine is a copy of a manager, and another error if it cannot tell yet. former and now are the
// record before and after Moved. No node may run.
func FindOriginal(ctx context.Context, cfg Config, former, now Record, k *certs.Keeper) error {
	translated := former.AdvertiseDevice == "" && !machine.Has(former.AdvertiseAddr.Addr()) // a clone would advertise the same address
	if k.Identity().Role != certs.RoleManager || !cfg.NewAddress && !translated {
		return nil
	}
	at, patience := former.AdvertiseAddr.String(), originalTimeout
	for _, p := range former.Managers {
		if p.NodeID == former.NodeID && !former.LacksAddress() { // the other machine is the one that has moved
			at = p.Addr
		}
	}
	if cfg.Resumed && (former.LacksAddress() || at != former.AdvertiseAddr.String()) {
		patience = liveness.DaemonGrace // the daemon at the former address may be restarting
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		id, err := rpc.NewClient(k).IdentifyNode(ctx, at)
		if id.NodeID == former.NodeID {
			return rpc.Errorf(rpc.ErrClone, "this machine is a copy of node %s, which runs at %s", id.NodeID, at)
		}
		if !errors.Is(err, syscall.ECONNREFUSED) || !tick.Sleep(ctx, lostPoll) {
			break
		}
	}
	// A firewall may hide the original. The only manager needs nobody's consent, so it would run all services and prune their backups.
	switch moved := former.LacksAddress() || translated && former.Behind.IsValid() && !machine.Has(former.Behind); {
	case !moved || len(former.Managers) > 1 || !former.OtherHardware(cfg):
		return nil
	case now.LacksAddress():
		return fmt.Errorf("this manager has other hardware, and waits for its address %s; "+
			"if that has changed, run: meshctl swarm reconnect --advertise-addr ADDRESS", former.AdvertiseAddr.Addr())
	}
	return rpc.Errorf(rpc.ErrClone, "this machine is a copy of node %s, which had other hardware and the address %s", former.NodeID, at)
}

// OtherHardware reports whether the record was saved by another machine.
func (rec Record) OtherHardware(cfg Config) bool {
	return rec.Hardware != "" && rec.Hardware != cfg.HardwareID
}

// Unconfirmed reports whether the daemon has started without the node's address, and no manager has accepted it since.
func (n *Node) Unconfirmed() bool { return n.cfg.Resumed && n.Agent.MayBeClone() }

// settle saves the record when the managers have accepted the machine, with its new address and hardware.
func (n *Node) settle(ctx context.Context) error {
	if (n.cfg.Resumed || n.cfg.NewAddress) && n.Agent.Manager(ctx) != "" {
		n.saveRecord()
	}
	return nil
}

// ReportClone tells the managers that this machine is a clone, or that it has left.
func ReportClone(ctx context.Context, k *certs.Keeper, rec Record, left bool) error {
	client := rpc.NewClient(k)
	defer client.Close()
	managers := append(slices.Clone(rec.Managers), swarm.Peer{Addr: rec.AdvertiseAddr.String()}) // the first manager need not list itself
	return tryManagers(ctx, managers, func(addr string) error {
		return client.Call(ctx, addr, manager.PathClone, manager.CloneReport{Left: left}, nil)
	})
}

// notingClones handles manager.PathClone, and passes other requests of managers to next.
func (n *Node) notingClones(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != manager.PathClone {
			next.ServeHTTP(w, r)
			return
		}
		at, _ := netip.ParseAddr(r.FormValue("at")) // zero counts as none
		n.mu.Lock()
		if !at.IsValid() || !n.clone.IsValid() || n.clone == at || time.Since(n.cloneSeen) > 2*CloneReports { // one at a time
			n.clone, n.cloneSeen = at, time.Now()
		}
		n.mu.Unlock()
		rpc.Reply(w, struct{}{})
	})
}

// Conditions returns what is wrong with the identity and the address of this node.
func (n *Node) Conditions(ctx context.Context) (out []store.Condition) {
	if instead, lost := n.LostAddress(ctx); lost {
		out = append(out, store.Condition{Type: store.AddressLost, Name: instead.String()})
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.clone.IsValid() && time.Since(n.cloneSeen) < 3*CloneReports {
		out = append(out, store.Condition{Type: store.NodeCloned, Name: n.clone.String()})
	}
	return out
}
