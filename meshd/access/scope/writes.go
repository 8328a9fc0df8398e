package scope

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
)

// write is a transaction of a user.
type write struct {
	user     access.User
	v        *store.View
	changes  []store.Event
	rollback bool
}

// Check implements store.Scope.
func (s Scope) Check(tx *store.Tx) error {
	if tx.Len() == 0 {
		return nil
	}
	if s.Credential != "" && tx.Credential(s.Credential) == nil {
		return errdefs.ErrUnauthenticated.WithMessage("the credential of " + s.Name + " was removed or has expired")
	}
	if err := s.Require(access.Operate, "this change"); err != nil {
		return err
	}
	w := write{s.User, tx.View, tx.Changes(), s.Rollback}
	for _, e := range w.changes {
		if err := w.check(e); err != nil {
			return err
		}
	}
	return w.record(tx)
}

// check decides on one change. Kinds without a case are for admins.
func (w write) check(e store.Event) error {
	switch o := e.Object().(type) {
	case *store.Service:
		return w.service(e)
	case *store.Spec:
		return w.template(e, o)
	case *store.Task:
		if o.OneOff != nil {
			return Need(w.user, access.Deployer, owner.Of(w.v, o), "a one-off command")
		}
	case *store.Secret:
		return w.file(e, o.Spec.Name)
	case *store.Config:
		return w.file(e, o.Spec.Name)
	case *store.Content:
		if w.changed(o.ObjectID) != nil {
			return nil
		}
	case *store.Network:
		if e.Action == store.Create {
			return cmp.Or(w.labeled(e, access.Deployer, o.Spec.Name), allow.Network(w.v, owner.Of(w.v, o), o))
		} else if e.Action == store.Remove && !o.Spec.Ingress {
			return w.labeled(e, access.Deployer, o.Spec.Name)
		}
	case *store.Deploy, *store.Revision:
		return Need(w.user, access.Operator, owner.Of(w.v, o), "recording a deploy")
	case *store.Origin:
		return Need(w.user, access.Deployer, o.Stack, "a deploy")
	case *store.Image: // package pinning decides which image gets the name
		if allow.HasRepository(w.v, w.user, o.Repository) {
			return w.user.Require(access.Deploy, "recording an image")
		}
	case *store.Device:
		if old, _ := e.Old.(*store.Device); cmp.Or(old, o).User == w.user.Name && w.user.Name != "" {
			return Device(w.user, o)
		}
	case *store.Gateway: // it changes with the devices, and goes with the last one
		if old := w.v.Gateway(); old != nil && reflect.DeepEqual(old.Gateway, o.Gateway) && (e.New != nil || len(w.v.Devices()) == 1) {
			return w.user.Require(access.Deploy, "changing devices")
		}
	case *store.Silence:
		return Need(w.user, access.Operator, owner.Of(w.v, o), "silencing this problem")
	case *store.VolumeOp:
		return w.operation(e, o)
	case *store.Volume, *store.Node: // volumes.Create writes them unchanged
		if reflect.DeepEqual(e.Old, e.New) {
			return nil
		}
	case *store.Cluster:
		if e.Action == store.Update {
			return w.policy(*w.v.Cluster(), *o)
		}
	}
	return w.forAdmins("changing this " + string(e.Object().Kind()))
}

// Need returns an error unless a user has a role for a stack. Outside of stacks, only admins deploy.
func Need(u access.User, role access.Role, stack, action string) error {
	switch {
	case stack == "" && role == access.Deployer && u.Restricted():
		return u.Refusal(action+", which belongs to no stack,", access.Admin, nil)
	case !u.Restricted(), u.Role.Includes(role) && u.Covers(stack):
		return nil
	}
	return u.Refusal(action, role, strings.Fields(stack))
}

// Device returns an error unless a user may have a device. A network may have the services of any stack.
func Device(u access.User, d *store.Device) (err error) {
	if len(d.Networks) > 0 {
		return u.Require(access.Administer, "a device with --network instead of --stack")
	}
	for _, stack := range d.Stacks {
		err = cmp.Or(err, Need(u, access.Deployer, stack, "a device"))
	}
	return err
}

func (w write) forAdmins(action string) error { return w.user.Refusal(action, access.Admin, nil) }

// changed returns the new form of the object with an ID, or nil if the transaction does not store it.
func (w write) changed(id string) store.Object {
	for _, e := range w.changes {
		if e.New != nil && e.New.Key() == id {
			return e.New
		}
	}
	return nil
}

// labeled checks the change of an object whose label names its stack.
func (w write) labeled(e store.Event, role access.Role, name string) error {
	stack, what := owner.Of(w.v, cmp.Or(e.Old, e.New)), string(e.Object().Kind())+" "+name
	if w.rollback {
		role = access.Operator
	}
	switch {
	case e.Old == nil && stack == "":
		return w.forAdmins(fmt.Sprintf("creating %s without the label %s=STACK", what, store.StackLabel))
	case e.Old == nil:
		return cmp.Or(Need(w.user, role, stack, "creating "+what), owner.CheckPrefix(w.v, stack, name))
	case e.New != nil && owner.Of(w.v, e.New) != stack:
		return w.forAdmins(fmt.Sprintf("changing the label %s of %s", store.StackLabel, what))
	}
	return Need(w.user, role, stack, "changing "+what)
}

// policy lets deployers make the default policy of their stack stricter.
func (w write) policy(old, next store.Cluster) error {
	kept := map[string]string{}
	maps.Copy(kept, old.Spec.Labels)
	for l, mode := range next.Spec.Labels {
		if stack, isDefault := strings.CutPrefix(l, label.PolicyOfStack); isDefault && mode != kept[l] && (kept[l] == "" || mode == netpolicy.Deny.String()) {
			if err := Need(w.user, access.Deployer, stack, "setting a default policy"); err != nil {
				return err
			}
			kept[l] = mode
		}
	}
	if old.Spec.Labels = next.Spec.Labels; !maps.Equal(kept, next.Spec.Labels) || !reflect.DeepEqual(old, next) {
		return w.forAdmins("loosening a default policy, or changing the swarm,")
	}
	return nil
}
