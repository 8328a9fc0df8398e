package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/manager"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// A clone is a machine that was made from a copy of a node's disk. One rule finds it, whichever machine boots first: a node that returns
// with another address and other hardware does not start until a user confirms it.
//
// Beyond that, no machine displaces one that runs. Managers refuse it a session (package dispatcher). That is too late for the clone of a
// manager, which would vote or even lead, so a manager calls its former address before it opens raft.

const (
	// CloneReports is how often a clone that is held back reports itself.
	CloneReports = 10 * time.Second
	// originalTimeout limits the call of a manager's former address.
	originalTimeout = 5 * time.Second
	// movedTimeout replaces it if a running daemon has seen its address change, since its node is down meanwhile, or if nothing has changed.
	movedTimeout = 400 * time.Millisecond
)

// CheckMachine returns rpc.ErrClone if this machine must not start the node, and another error if it cannot tell yet. former and now are
// the record before and after Moved. No node may run.
func CheckMachine(ctx context.Context, cfg Config, former, now Record, k *certs.Keeper) error {
	if cfg.Resumed && former.OtherHardware(cfg) {
		if err := checkAddress(former, now); err != nil {
			return err
		}
	}
	if k.Identity().Role != certs.RoleManager {
		return nil
	}
	return findOriginal(ctx, cfg, former, k)
}

// checkAddress returns an error unless a machine with other hardware has the addresses of the node.
func checkAddress(former, now Record) error {
	own := former.ownAddress()
	if now.SameAddresses(former) && (!own.IsValid() || machine.Has(own)) {
		return nil
	}
	if ifs, _ := machine.Interfaces(); now.LacksAddress() || len(ifs) == 0 { // DHCP or the network card may only be late
		return fmt.Errorf("this node has other hardware, and waits for its address %s; if that has changed, "+
			"make sure that its former machine is off, and run: meshctl swarm reconnect --advertise-addr ADDRESS", own)
	}
	return rpc.Errorf(rpc.ErrClone, "this machine may be a copy of node %s, which had other hardware and the address %s", former.NodeID, own)
}

// findOriginal returns rpc.ErrClone if a manager runs on another machine, at the address that the cluster knows.
func findOriginal(ctx context.Context, cfg Config, former Record, k *certs.Keeper) error {
	translated := former.AdvertiseDevice == "" && !machine.Has(former.AdvertiseAddr.Addr()) // a clone would advertise the same address
	if !cfg.NewAddress && !translated {
		return nil
	}
	at, timeout := former.AdvertiseAddr.String(), movedTimeout
	for _, p := range former.Managers {
		if p.NodeID == former.NodeID && !former.LacksAddress() { // the other machine is the one that has moved
			at = p.Addr
		}
	}
	if cfg.Resumed && (former.LacksAddress() || at != former.AdvertiseAddr.String()) {
		timeout = originalTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if id, _ := rpc.NewClient(k).IdentifyNode(ctx, at); id.NodeID == former.NodeID { // usually nothing responds there
		return rpc.Errorf(rpc.ErrClone, "this machine is a copy of node %s, which runs at %s", id.NodeID, at)
	}
	return nil
}

// OtherHardware reports whether the record was saved by a machine with other firmware or another network card.
func (rec Record) OtherHardware(cfg Config) bool {
	return rec.Hardware != "" && rec.Hardware != cfg.HardwareID || rec.Card != "" && machine.LacksCard(rec.Card)
}

// Confirmed returns the record after a user has said that this machine is the node.
func (rec Record) Confirmed() Record {
	rec.Clone, rec.Hardware, rec.Card = "", "", ""
	return rec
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

// Conditions returns what is wrong with the identity and the address of this node, with the disk of its manager, and with its features.
func (n *Node) Conditions(ctx context.Context) (out []store.Condition) {
	out = n.Features.Conditions(ctx)
	if instead, lost := n.LostAddress(ctx); lost {
		out = append(out, store.Condition{Type: store.AddressLost, Name: instead.String()})
	}
	if n.Manager != nil {
		if disk, fails := errors.AsType[*consensus.DiskError](n.Manager.Trouble()); fails {
			out = append(out, disk.Condition())
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.clone.IsValid() && time.Since(n.cloneSeen) < 3*CloneReports {
		out = append(out, store.Condition{Type: store.NodeCloned, Name: n.clone.String()})
	}
	return out
}
