package devices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/devices/devicesapi"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// admitTime is how long a request waits for the entry, and askTime how long for one response of a node.
const admitTime, askTime = 20 * time.Second, 5 * time.Second

func routes(api feature.API) []wire.Route {
	return []wire.Route{
		member.HandleList(api.Node, devicesapi.List, list),
		member.Handle(api.Node, devicesapi.Add, adder{api.Node, api.Ports}.add),
		member.Handle(api.Node, devicesapi.Renew, renew),
		member.Handle(api.Node, devicesapi.Remove, remove),
		member.Handle(api.Node, devicesapi.MoveEntry, moveEntry),
	}
}

// Register lets managers ask a node for the state of its gateway.
func Register(calls *http.ServeMux, handshakes func() (map[netip.Addr]time.Time, error)) {
	calls.HandleFunc("GET "+protocol.PathHandshakes, func(w http.ResponseWriter, _ *http.Request) {
		last, err := handshakes()
		out := protocol.Handshakes{Last: last}
		if err != nil {
			out = protocol.Handshakes{Error: err.Error()}
		}
		wire.Reply(w, http.StatusOK, out)
	})
}

// describe asks the entry about some devices. The error says why it may not have confirmed them.
func describe(ctx context.Context, c member.Control, all ...*store.Device) (out []devicesapi.Device, why error) {
	for _, d := range all {
		out = append(out, devicesapi.Device{
			Name: d.Name, User: d.User, Address: d.Addr, Stacks: d.Stacks, Networks: d.Networks, Inbound: d.Inbound, Expires: d.Expires,
		})
	}
	var entries []*store.Node
	c.Store().View(func(v *store.View) { entries = v.Whole().Entries() })
	ask := tunnel.Ask[protocol.Handshakes](c.Nodes(), protocol.PathHandshakes)
	rpc.AskAll(ctx, entries, rpc.Fanout{Total: askTime}, ask, func(at int, h protocol.Handshakes, err error) {
		n := entries[at]
		if h.Error != "" {
			why = fault.New(http.StatusConflict, "node %s: %.300s", n.Hostname(), h.Error)
		} else if err != nil && why == nil {
			why = fmt.Errorf("node %s: %w", n.Hostname(), err)
		}
		for i, d := range out {
			if last, admitted := h.Last[d.Address]; admitted && !last.Before(d.Handshake) {
				out[i].Node, out[i].NodeID, out[i].Handshake = n.Hostname(), n.ID, last
			}
		}
	})
	return out, cmp.Or(why, errors.New(`no node has the gateway; "meshctl problem ls" shows why`))
}

// awaitEntry waits until the gateway admits a device.
func awaitEntry(ctx context.Context, c member.Control, d *store.Device) (devicesapi.Device, error) {
	for began := time.Now(); ; {
		out, why := describe(ctx, c, d)
		if out[0].NodeID != "" {
			return out[0], nil
		}
		if time.Since(began) > admitTime || !tick.Sleep(ctx, 20*time.Millisecond+time.Since(began)/4) {
			return out[0], fault.New(http.StatusServiceUnavailable, "the entry does not admit the device: %v", why)
		}
	}
}

func list(r member.Request) ([]devicesapi.Device, error) {
	var all []*store.Device
	r.Control.Store().View(func(v *store.View) { all = v.Devices() })
	slices.SortFunc(all, func(a, b *store.Device) int { return cmp.Compare(a.Name, b.Name) })
	out, _ := describe(r.Context(), r.Control, all...) // the list shows what is unconfirmed
	return out, nil
}

func named(tx *store.Tx, name string) (*store.Device, error) {
	if d := tx.Visible().DeviceByName(name); d != nil {
		return d, nil
	}
	return nil, fault.NotFound("device", name)
}

func remove(r member.Request, _ endpoint.None) (endpoint.None, error) {
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		d, err := named(tx, r.ID())
		tx.RemoveDevices(func(o *store.Device) bool { return o == d })
		return err
	})
	return endpoint.None{}, err
}

func renew(r member.Request, req devicesapi.RenewDevice) (out devicesapi.Device, _ error) {
	var next store.Device
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		d, err := named(tx, r.ID())
		if err != nil {
			return err
		}
		u := access.UserOf(r.Context())
		if d.User == "" && !u.Restricted() {
			u = access.User{Role: access.Admin} // it stays the cluster's
		} else if d.User != "" && d.User != u.Name {
			return fault.New(http.StatusForbidden, "device %s ends with a credential of %s, so only that user can renew it", d.Name, d.User)
		}
		next = *d
		if err = bind(tx.View, &next, u, req.Life); err == nil {
			tx.Update(new(next))
		}
		return err
	})
	if err != nil {
		return out, err
	}
	out, err = awaitEntry(r.Context(), r.Control, &next)
	if err != nil {
		return out, fmt.Errorf("the renewal is stored, but %w", err)
	}
	return out, nil
}

// bind gives a device the rights of a user, for some time and at most as long as that user's credential lasts.
func bind(v *store.View, d *store.Device, u access.User, life time.Duration) error {
	if life < time.Second {
		return fault.Invalid("a device must expire in the future")
	}
	d.User, d.Requested = u.Name, time.Now().Add(life).UTC()
	d.Confined, d.Granted = u.Restricted(), nil
	if d.Confined {
		d.Granted = joinable(v, d.Stacks)
	}
	tie(v, d, u.Credential)
	return nil
}

// joinable returns the names of the networks that deployers may give to the tasks of some stacks.
func joinable(v *store.View, stacks []string) (names []string) {
	for _, n := range v.Networks() {
		mayJoin := func(stack string) bool {
			return owner.Of(v, n) == stack || slices.Contains(cmp.Or(v.Stack(stack), &store.Stack{}).Networks, n.ID)
		}
		if slices.ContainsFunc(stacks, mayJoin) {
			names = append(names, n.Spec.Name)
		}
	}
	return names
}
