package networks

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// create creates networks of the swarm, and forwards requests for other networks to the engine.
func (h *Handlers) create(w http.ResponseWriter, r *http.Request) error {
	body, err := wire.PeekBody(w, r)
	if err != nil {
		return err
	}
	var kind struct{ Name, Driver, Scope string }
	readable := wire.DecodeLikeEngine(body, &kind)
	switch u := access.UserOf(r.Context()); {
	case !readable && !u.Restricted() && !member.InDeploy(r.Context()):
		return h.Engine.Forward(w, r)
	case readable && u.Restricted() && kind.Driver != store.DriverOverlay:
		return u.Refusal("a network without the driver overlay", access.Admin, nil)
	case readable && kind.Driver != store.DriverOverlay && kind.Scope != "swarm":
		if kind.Driver == engine.DriverMesh {
			return fault.Invalid("driver %s is reserved for meshd; use the driver overlay", engine.DriverMesh)
		}
		return h.engineCreate(w, r, kind.Name, body)
	}
	var req struct {
		network.CreateRequest
		CheckDuplicate bool // older clients ask for what is always done
	}
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	create := h.overlayCreate
	if req.Driver != store.DriverOverlay {
		create = h.localCreate
	}
	return member.OnManager(h.Node, func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		return create(w, r, c, req.CreateRequest)
	})(w, r)
}

// replyCreated sends the response for a new network of the swarm, with all its warnings.
func replyCreated(w http.ResponseWriter, n *store.Network, warning string) {
	all := append(wire.Warnings(w), spec.NetworkWarning(n, warning))
	wire.Reply(w, http.StatusCreated, network.CreateResponse{ID: n.ID, Warning: strings.TrimSuffix(strings.Join(all, "; "), "; ")})
}

// overlayCreate creates an overlay network and waits until the allocator has assigned a subnet.
func (h *Handlers) overlayCreate(w http.ResponseWriter, r *http.Request, c member.Control, req network.CreateRequest) error {
	if err := spec.ValidateNetwork(req); err != nil {
		return err
	}
	if err := h.checkEngineName(r.Context(), c, req.Name); err != nil {
		return err
	}
	hosts, err := h.hostRoutes(r.Context(), c)
	if err != nil {
		return err
	}
	n := &store.Network{Network: swarm.Network{ID: store.NewID(), Spec: spec.NetworkSpec(req)}, Aux: spec.AuxAddresses(req.IPAM)}
	if req.Ingress {
		if err := lookup.View(c.Store(), func(v *store.View) error {
			if err := checkIngress(v); err != nil {
				return err
			}
			return h.completeIngress(v.Cluster(), n)
		}); err != nil {
			return err
		}
	}
	err = store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		if err := checkNameAndCount(tx.View, req.Name); err != nil {
			return err
		}
		if req.Ingress {
			if err := checkIngress(tx.View); err != nil {
				return err
			}
		}
		if err := spec.CheckSubnets(n.Spec.IPAMOptions, tx.Networks(), hosts); err != nil {
			return err
		}
		if req.Ingress { // every node has the gateway's address, and routes to the addresses of its tasks
			if err := spec.CheckNodes(n.Spec.IPAMOptions, tx.Nodes()); err != nil {
				return err
			}
		}
		if err := spec.CheckFloating(n.Spec.IPAMOptions, tx.Addresses()); err != nil {
			return err
		}
		if err := ranges.CheckSubnets(tx.View, n.Spec.IPAMOptions); err != nil {
			return fault.Invalid("%v", err)
		}
		spec.ApplyDefaultEncryption(tx.Cluster(), n)
		if err := netpolicy.AdmitNetwork(tx.View, n); err != nil {
			return err
		}
		tx.Create(n)
		return nil
	})
	if err != nil {
		return err
	}
	warning := spec.IgnoredOptions(req)
	ready, reason := awaitAllocation(r.Context(), c.Store(), n.ID)
	if reason != "" {
		return removeUnallocated(r.Context(), c, n.ID, reason)
	}
	if !ready {
		warning = "the network has no subnet yet; tasks on it wait until the leader has assigned one"
	}
	replyCreated(w, n, warning)
	return nil
}

// allocationTimeout limits how long a client waits for a network's subnet.
const allocationTimeout = 5 * time.Second

// awaitAllocation waits until the allocator has assigned a subnet to a network, or has reported the reason why it cannot.
func awaitAllocation(ctx context.Context, st *store.Store, id string) (ready bool, reason string) {
	ctx, cancel := context.WithTimeout(ctx, allocationTimeout)
	defer cancel()
	_ = st.Await(ctx, func(v *store.View) bool {
		if n := v.Network(id); n != nil {
			ready, reason = n.Ready, n.Error
		}
		return ready || reason != ""
	})
	return ready, reason
}

// removeUnallocated removes a new network that cannot get a subnet, and returns an error with the reason.
func removeUnallocated(ctx context.Context, c member.Control, id, reason string) error {
	err := store.Transact(ctx, c.Store(), c, func(tx *store.Tx) error {
		n := tx.Network(id)
		if n == nil || n.Ready {
			return nil
		}
		tx.Remove(n)
		return nil
	})
	if err != nil {
		return fmt.Errorf("api: remove network %s without a subnet (%s): %w", id, reason, err)
	}
	return fault.Invalid("could not find an available, non-overlapping address pool among the defaults to assign to the network: %s; choose a subnet (--subnet), or remove networks", reason)
}

func (h *Handlers) remove(w http.ResponseWriter, r *http.Request) error {
	ref := r.PathValue("id")
	if !access.UserOf(r.Context()).Restricted() && !member.InDeploy(r.Context()) {
		engines, err := h.isEngines(r.Context(), ref)
		if err != nil {
			return err
		}
		if engines {
			return h.Engine.Forward(w, r)
		}
	}
	n, err := member.Network(r.Context(), h.Node, ref)
	if n == nil { // "meshctl compose down" repeats its request when the tasks are gone
		h.awaitPruned(r.Context(), ref, pruneTimeout)
	}
	if n == nil && access.UserOf(r.Context()).Restricted() {
		return cmp.Or[error](err, fault.NotFound("network", ref))
	}
	if n == nil {
		local, localErr := h.Engine.Network(r.Context(), ref)
		_, manager := h.Node.Manager()
		mesh := localErr == nil && local.Labels[netopt.Network] != ""
		if mesh && manager && err == nil { // ref is the engine's ID of a network of the swarm
			n, err = member.Network(r.Context(), h.Node, local.Labels[netopt.Network])
		}
		switch {
		case n != nil:
		case isAmbiguous(err), err != nil && (mesh || localErr != nil):
			return err
		case mesh && !manager:
			return member.WorkerError(h.Node)
		case mesh: // already removed; the engine keeps it until its last container has been removed
			return fault.NotFound("network", ref)
		case localErr != nil && fault.Of(localErr).Status == http.StatusNotFound:
			return cmp.Or(wire.CheckQuery(r), localErr) // the engine might remove a network of a Docker swarm that has this name
		default:
			return h.Engine.Forward(w, r)
		}
	}
	return member.OnManager(h.Node, func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		if n.Spec.Ingress {
			awaitTrials(r.Context(), c.Store(), n.ID)
		}
		awaitDetached(r.Context(), c.Store(), n.ID)
		var stopping bool // "docker stack rm" does not wait for its tasks
		err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
			n := tx.Network(n.ID)
			if n == nil {
				return fault.NotFound("network", ref)
			}
			if n.Spec.Ingress {
				if err := checkIngressUnused(tx.View, n); err != nil {
					return err
				}
			} else if err := checkUnused(tx.View, n, servicesByNetwork(tx.View)); err != nil {
				return err
			}
			stopping = slices.ContainsFunc(tx.TasksOnNetwork(n.ID), func(t *store.Task) bool { return !tasklife.Ended(t) })
			tx.Remove(n)
			return nil
		})
		if err == nil && !stopping && !c.Store().IsDraft() {
			h.awaitPruned(r.Context(), n.ID, pruneTimeout)
		}
		if err == nil {
			w.WriteHeader(http.StatusNoContent)
		}
		return err
	})(w, r)
}

const pruneTimeout = 5 * time.Second

// awaitPruned waits until this node's engine has no copy of a removed network. Until then, the engine refuses a network
// of its own with that name. A stopped container keeps the copy.
func (h *Handlers) awaitPruned(ctx context.Context, id string, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	query := url.Values{"filters": {wire.Filters{"label": {netopt.Network + "=" + id}}.Encode()}}
	type labeled struct{ Labels map[string]string }
	isCopy := func(n labeled) bool { return n.Labels[netopt.Network] == id }
	for {
		var all []labeled
		err := h.Engine.Get(ctx, "/networks?"+query.Encode(), &all)
		if err != nil || !slices.ContainsFunc(all, isCopy) || !tick.Sleep(ctx, 50*time.Millisecond) {
			return
		}
	}
}

// detachTimeout limits how long awaitDetached waits, and trialTimeout how long awaitTrials does.
const detachTimeout, trialTimeout = 3 * time.Second, 30 * time.Second

// awaitTrials waits until no node tests its network, as it does after "swarm init". Only the container of such a test is attached to the
// ingress network alone.
func awaitTrials(ctx context.Context, st *store.Store, ingress string) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	isTrial := func(t *store.Task) bool {
		return t.Attached() && len(t.Spec.Networks) == 1 && tasklife.Wanted(t) && !tasklife.Ended(t)
	}
	_ = st.Await(ctx, func(v *store.View) bool { return !slices.ContainsFunc(v.TasksOnNetwork(ingress), isTrial) })
}

// awaitDetached waits until no container without a service is on a network. Such containers may have been removed a moment
// ago, and their nodes have not reported it yet. After the timeout, the client gets an error with the container's task.
func awaitDetached(ctx context.Context, st *store.Store, id string) {
	ctx, cancel := context.WithTimeout(ctx, detachTimeout)
	defer cancel()
	_ = st.Await(ctx, func(v *store.View) bool {
		return servicesByNetwork(v)[id] != "" || !slices.ContainsFunc(v.TasksOnNetwork(id), func(t *store.Task) bool { return t.Attached() && tasklife.Wanted(t) && !tasklife.Ended(t) })
	})
}
