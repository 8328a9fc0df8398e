// Package nodes handles API requests that list, update and remove nodes, and forwards requests to other nodes.
//
// Deployers reach their tasks and volumes through forwarded requests. The receiving node sees only the forwarding manager and not the user,
// so the manager authorizes each target (enter.go).
//
// [TaskResolver] lets "docker exec", "inspect", "logs" and "cp" find a task of a Compose project by its ID, or by the name that Compose
// would give its container. A manager finds tasks on all nodes, and a worker finds only its own. The resolver rejects commands such as
// "docker stop" and "docker compose stop" for these projects, because they would report success while the tasks keep running (habits.go).
package nodes

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/view"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/store"
)

// Handlers handles the requests about nodes.
type Handlers struct {
	Node     member.Node
	Firewall Firewall
	// Evacuate is called before a node is removed by force.
	Evacuate func(ctx context.Context, c member.Control, node string)
}

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, "/nodes", member.OnManager(h.Node, h.nodeList), access.View),
		wire.NewRoute(http.MethodGet, "/nodes/*", member.OnManager(h.Node, h.nodeInspect), access.View),
		wire.NewRoute(http.MethodDelete, "/nodes/*", member.OnManager(h.Node, h.nodeRemove), access.Administer),
		wire.NewRoute(http.MethodPost, "/nodes/*/update", member.OnManager(h.Node, h.nodeUpdate), access.Administer),
		member.Handle(h.Node, report.ShutDown, h.shutDown),
		member.Handle(h.Node, report.AllowNodes, h.allowNode),
	}
}

func (h *Handlers) nodeList(w http.ResponseWriter, r *http.Request, c member.Control) error {
	f, err := wire.ParseFilters(r, "id", "name", "label", "node.label", "role", "membership")
	if err != nil {
		return err
	}
	if err := f.CheckValues("role", "manager", "worker"); err != nil {
		return err
	}
	if err := f.CheckValues("membership", "accepted", "pending"); err != nil {
		return err
	}
	leader, _ := c.Leader()
	out := []swarm.Node{}
	c.Store().View(func(v *store.View) {
		for _, n := range v.Nodes() {
			named := f.MatchPrefix("id", n.ID, n.FormerID()) && f.MatchPrefix("name", n.Hostname(), n.Spec.Name)
			if named && f.Match("role", string(n.Spec.Role)) &&
				f.Match("membership", "accepted") && f.MatchLabels("label", n.Description.Engine.Labels) && f.MatchLabels("node.label", n.Spec.Labels) {
				out = append(out, view.Node(n, leader))
			}
		}
	})
	wire.ReplyList(w, out)
	return nil
}

func (h *Handlers) nodeInspect(w http.ResponseWriter, r *http.Request, c member.Control) error {
	leader, _ := c.Leader()
	var out swarm.Node
	err := lookup.View(c.Store(), func(v *store.View) error {
		n, err := lookup.Node(v, r.PathValue("id"))
		if err == nil {
			out = view.Node(n, leader)
		}
		return err
	})
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}

// nodeRemove removes a node and blocks its certificate until it has expired. The leader's control loops replace
// the node's tasks.
func (h *Handlers) nodeRemove(w http.ResponseWriter, r *http.Request, c member.Control) error {
	force := wire.IsSet(r, "force")
	awaitDemotion(r.Context(), c.Store(), r.PathValue("id"))
	if force {
		h.Evacuate(r.Context(), c, r.PathValue("id"))
	}
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		n, err := lookup.Node(tx.View, r.PathValue("id"))
		if err != nil {
			return err
		}
		if n.Spec.Role == swarm.NodeRoleManager || n.ManagerStatus != nil {
			return fault.Invalid("node %s is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal", n.ID)
		}
		if n.Status.State != swarm.NodeStateDown && !force {
			return fault.Invalid("node %s is not down and can't be removed", n.ID)
		}
		tx.RemoveNode(n)
		if cl := tx.Cluster(); cl != nil {
			now := time.Now()
			tx.BlockNodes(now, admission.BlockEnd(now, cl), n.ID)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return wire.ReplyOK(w)
}

// demotionTimeout limits how long awaitDemotion waits.
const demotionTimeout = 10 * time.Second

// awaitDemotion waits until a manager that has just been demoted has left raft. After the timeout it is still a
// manager, so a removal fails, and a promotion undoes the demotion.
func awaitDemotion(ctx context.Context, st *store.Store, ref string) {
	ctx, cancel := context.WithTimeout(ctx, demotionTimeout)
	defer cancel()
	_ = st.Await(ctx, func(v *store.View) bool {
		n, err := lookup.Node(v, ref)
		return err != nil || n.Spec.Role == swarm.NodeRoleManager || n.ManagerStatus == nil
	})
}

func (h *Handlers) nodeUpdate(w http.ResponseWriter, r *http.Request, c member.Control) error {
	base, err := wire.BaseVersion(r)
	if err != nil {
		return err
	}
	var want swarm.NodeSpec
	if err := wire.DecodeBody(w, r, &want); err != nil {
		return err
	}
	if err := spec.ValidateNode(want); err != nil {
		return err
	}
	if err := checkQuorumAfter(r.Context(), c, r.PathValue("id"), want); err != nil {
		return err
	}
	// A node erases its raft log only after it has seen its demotion or its removal there. An early promotion could hide both.
	if want.Role == swarm.NodeRoleManager {
		awaitDemotion(r.Context(), c.Store(), r.PathValue("id"))
	}
	err = store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		n, err := lookup.Node(tx.View, r.PathValue("id"))
		if err != nil {
			return err
		}
		if !tx.Current(n, base) {
			return store.ErrSequence
		}
		if err := spec.CheckNodeLimits(tx.View, n, want); err != nil {
			return err
		}
		next := *n
		next.Spec = want
		next.Spec.Labels = wire.OrEmpty(want.Labels)
		next.Spec.Availability = cmp.Or(next.Spec.Availability, n.Spec.Availability)
		if isDemotion(n.Spec, next.Spec) && otherManagers(tx.View, n.ID) == 0 {
			return fault.Invalid("attempting to demote the last manager of the swarm")
		}
		if n.Spec.Role != swarm.NodeRoleManager && next.Spec.Role == swarm.NodeRoleManager {
			if err := tx.AdmitManager(n); err != nil {
				return err
			}
		}
		tx.Update(&next)
		return nil
	})
	if err != nil {
		return err
	}
	return wire.ReplyOK(w)
}

// checkQuorumAfter returns an error if next demotes a manager without which the other managers would not have
// a quorum. The error lists the managers that do not respond. Two managers may be demoted at the same time, so
// raft checks this again before it removes one.
func checkQuorumAfter(ctx context.Context, c member.Control, id string, next swarm.NodeSpec) error {
	demotion := false
	err := lookup.View(c.Store(), func(v *store.View) error {
		n, err := lookup.Node(v, id)
		if err == nil {
			id, demotion = n.ID, isDemotion(n.Spec, next) && otherManagers(v, n.ID) > 0
		}
		return err
	})
	if err != nil || !demotion {
		return err
	}
	rest, err := c.Without(ctx, id)
	if err != nil || rest.Quorum() {
		return err
	}
	silent := make([]string, len(rest.Silent))
	c.Store().View(func(v *store.View) {
		for i, id := range rest.Silent {
			silent[i] = id
			if n := v.Node(id); n != nil && n.Hostname() != "" {
				silent[i] = fmt.Sprintf("%s (%s)", n.Hostname(), id)
			}
		}
	})
	return fault.Invalid("can't remove member from the raft: this would result in a loss of quorum: %d of the %d other managers do not respond: %s. "+
		"Restart them, or demote them first", len(silent), rest.Voters, strings.Join(silent, ", "))
}

func isDemotion(old, next swarm.NodeSpec) bool {
	return old.Role == swarm.NodeRoleManager && next.Role == swarm.NodeRoleWorker
}

// otherManagers returns the number of managers without the node id.
func otherManagers(v *store.View, id string) int {
	n := 0
	for _, o := range v.Nodes() {
		if o.ID != id && o.Spec.Role == swarm.NodeRoleManager {
			n++
		}
	}
	return n
}

func (h *Handlers) shutDown(r member.Request, none endpoint.None) (endpoint.None, error) {
	return none, h.Node.ShutDown(r.Context())
}
