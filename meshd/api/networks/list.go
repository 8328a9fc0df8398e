package networks

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/view"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// statusVersion is the first version in which the inspection of a network contains the numbers of its addresses.
var statusVersion = wire.V(1, 52)

func (h *Handlers) inspect(w http.ResponseWriter, r *http.Request) error {
	ref, scope := r.PathValue("id"), r.URL.Query().Get("scope")
	verbose, err := wire.ParseBool(r, "verbose")
	if err != nil {
		return cmp.Or(wire.CheckQuery(r), err)
	}
	if scope == "swarm" && spec.Predefined[ref] {
		wire.Reply(w, http.StatusOK, view.PredefinedNetwork(ref))
		return nil
	}
	if !access.UserOf(r.Context()).Covers("") {
		return member.OnManager(h.Node, inspectStored)(w, r)
	}
	r = engine.Vetted(r)
	if scope != "" && scope != "swarm" {
		return h.Engine.Forward(w, r)
	}
	if scope == "" {
		engines, err := h.isEngines(r.Context(), ref)
		if err != nil {
			return err
		}
		if engines {
			return h.Engine.Forward(w, r)
		}
	}
	n, storeErr := member.Network(r.Context(), h.Node, ref)
	if storeErr != nil {
		return storeErr
	}
	localRef := ref
	if n != nil {
		localRef = h.Engine.LocalNetworkName(r.Context(), n.ID, n.Spec.Name)
	}
	local, err := h.Engine.Network(r.Context(), localRef)
	if n == nil && err != nil { // on workers, ref may be the ID in the swarm
		if id := h.Engine.LocalNetworkID(r.Context(), ref); id != "" {
			local, err = h.Engine.Network(r.Context(), id)
		}
	}
	inSwarm := err == nil && local.Labels[netopt.Network] != ""
	if n == nil && inSwarm { // ref may be the engine's ID
		n, storeErr = member.Network(r.Context(), h.Node, local.Labels[netopt.Network])
		if storeErr != nil {
			return storeErr
		}
	}
	_, manager := h.Node.Manager()
	switch {
	case n == nil && inSwarm && manager: // removed; the engine keeps it until its last container has been removed
		return fault.NotFound("network", ref)
	case n != nil:
		out := network.Inspect{Network: view.Network(n), Containers: map[string]network.EndpointResource{}}
		if inSwarm && local.Labels[netopt.Network] == n.ID {
			out.Containers = h.visibleContainers(r.Context(), out.Network, local.Containers)
			if n.NodeLocal() { // these settings can differ between nodes
				out.IPAM, out.Options, out.EnableIPv6 = local.IPAM, local.Options, local.EnableIPv6
			}
		}
		if c, ok := h.Node.Manager(); ok {
			c.Store().View(func(v *store.View) { addUse(&out, r, v, n) })
		}
		hideIPv4(out)
		wire.Reply(w, http.StatusOK, out)
	case inSwarm:
		local.Network = view.KnownNetwork(h.View(), swarmView(local.Network))
		local.Containers = h.visibleContainers(r.Context(), local.Network, local.Containers)
		known := h.View()
		if i := slices.IndexFunc(known.Networks, func(n protocol.Network) bool { return n.ID == local.ID }); i >= 0 {
			local.Peers = view.KnownPeers(known, known.Networks[i])
			if verbose {
				local.Services = view.KnownServices(known, known.Networks[i])
			}
		}
		hideIPv4(local)
		wire.Reply(w, http.StatusOK, local)
	case err == nil && scope == "":
		return h.Engine.Forward(w, r)
	case scope == "swarm":
		return fault.NotFound("network", ref)
	default:
		return cmp.Or(wire.CheckQuery(r), err)
	}
	return nil
}

// inspectStored responds without the engine, whose networks and containers are those of all stacks.
func inspectStored(w http.ResponseWriter, r *http.Request, c member.Control) error {
	out := network.Inspect{Containers: map[string]network.EndpointResource{}}
	err := lookup.View(c.Store(), func(v *store.View) error {
		n, err := lookup.Network(v, r.PathValue("id"))
		if err == nil {
			out.Network = view.Network(n)
			addUse(&out, r, v, n)
		}
		return err
	})
	if err == nil {
		wire.Reply(w, http.StatusOK, out)
	}
	return err
}

// addUse adds the nodes, the addresses and the services of a network.
func addUse(out *network.Inspect, r *http.Request, v *store.View, n *store.Network) {
	out.Peers = view.PeersOn(v, n)
	if version, ok := wire.RequestVersion(r.Context()); !ok || !version.Less(statusVersion) {
		out.Status = view.Usage(v.Whole(), n)
	}
	if verbose, _ := wire.ParseBool(r, "verbose"); verbose {
		out.Services = view.ServicesOn(v, n)
	}
}

// visibleContainers returns the containers on a network. On the ingress network, it leaves out all but tasks with ports in
// mode ingress, because the others are not on it in Docker.
func (h *Handlers) visibleContainers(ctx context.Context, n network.Network, all map[string]network.EndpointResource) map[string]network.EndpointResource {
	if n.Ingress {
		maps.DeleteFunc(all, func(id string, _ network.EndpointResource) bool { return !h.Published(ctx, id) })
	}
	return all
}

// list returns the networks of the swarm, followed by those of the engine. Without a leader, it returns only the engine's, so that
// clients such as Compose can still use those. It fails then if the request is for networks of the swarm.
func (h *Handlers) list(w http.ResponseWriter, r *http.Request) error {
	if !access.UserOf(r.Context()).Covers("") {
		if err := h.catchUp(r.Context()); err != nil {
			return err
		}
		out, err := h.listSwarm(r)
		if err == nil {
			wire.ReplyList(w, out)
		}
		return err
	}
	var local []json.RawMessage
	status, header, body, err := h.Engine.Fetch(engine.Vetted(r))
	if _, manager := h.Node.Manager(); err != nil && !manager {
		return err
	}
	if err == nil && (status != http.StatusOK || json.Unmarshal(body, &local) != nil) {
		return engine.WriteResponse(w, status, header, body)
	}
	engineDown, noLeader := err != nil, h.catchUp(r.Context())
	shared, err := h.listSwarm(r)
	if err != nil {
		return err
	}
	own := ownNetworks(local)
	if noLeader != nil {
		if len(own) == 0 && (engineDown || len(shared) > 0 || selectsOnlySwarm(r)) {
			return noLeader
		}
		shared = nil
		wire.Warn(w, "the networks of the swarm are left out: "+noLeader.Error())
	}
	wire.ReplyList(w, append(shared, own...))
	return nil
}

// catchUp waits until the store of a manager is current. It does nothing on other nodes.
func (h *Handlers) catchUp(ctx context.Context) error {
	if c, ok := member.ManagerOf(ctx, h.Node); ok {
		return member.CatchUp(ctx, c)
	}
	return nil
}

// selectsOnlySwarm reports whether the valid filters of a request exclude all networks of the engine.
func selectsOnlySwarm(r *http.Request) bool {
	f, _ := wire.DecodeFilters(r.URL.Query().Get("filters"))
	return !f.Match("scope", "local") || slices.Equal(f["driver"], []string{store.DriverOverlay})
}

// ownNetworks returns the networks of the engine that stand for none of a swarm.
func ownNetworks(local []json.RawMessage) (own []any) {
	for _, item := range local {
		var n struct {
			Driver, Scope string
			Labels        map[string]string
		}
		_ = json.Unmarshal(item, &n) // the engine has sent valid JSON
		if _, mesh := n.Labels[netopt.Network]; !mesh && n.Driver != engine.DriverMesh && n.Scope != engine.ScopeSwarm {
			own = append(own, item)
		}
	}
	return own
}

// listSwarm returns the networks of the swarm that match the filters of a request.
func (h *Handlers) listSwarm(r *http.Request) (out []any, err error) {
	f, err := wire.DecodeFilters(r.URL.Query().Get("filters"))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), member.ManagerTimeout) // matching a regular expression may take long
	defer cancel()
	patterns, err := f.Patterns("name")
	if err != nil {
		return nil, err
	}
	err = h.eachSwarmNetwork(ctx, func(n network.Network, used bool) {
		if ctx.Err() == nil && matchNetwork(f, patterns, n, used) {
			out = append(out, n)
		}
	})
	if err == nil && ctx.Err() != nil {
		err = fault.New(http.StatusServiceUnavailable, "could not apply the filter to all networks within %v", member.ManagerTimeout)
	}
	return out, err
}

// eachSwarmNetwork calls fn for each network of the swarm. On workers, these are only the networks that the engine has. used
// tells whether services or tasks use the network.
func (h *Handlers) eachSwarmNetwork(ctx context.Context, fn func(n network.Network, used bool)) error {
	c, ok := member.ManagerOf(ctx, h.Node)
	if ok {
		var all []*store.Network
		var used []bool
		c.Store().View(func(v *store.View) {
			all = v.Networks()
			services := servicesByNetwork(v)
			for _, n := range all {
				used = append(used, n.Spec.Ingress || checkUnused(v, n, services) != nil)
			}
		})
		for i, n := range all {
			fn(view.Network(n), used[i])
		}
		return nil
	}
	if h.Node.Status().State != swarm.LocalNodeStateActive {
		return nil
	}
	if !access.UserOf(ctx).Covers("") {
		return member.WorkerError(h.Node)
	}
	var local []network.Network
	if err := h.Engine.Get(ctx, "/networks?filters="+url.QueryEscape(`{"label":["`+netopt.Network+`"]}`), &local); err != nil {
		return err
	}
	for _, n := range local {
		fn(view.KnownNetwork(h.View(), swarmView(n)), true)
	}
	return nil
}

// matchNetwork reports whether a network matches the filters of a list. As in the engine, a part of a name or an ID is
// enough, and names can also match one of the regular expressions in names.
func matchNetwork(f wire.Filters, names []*regexp.Regexp, n network.Network, used bool) bool {
	contains := func(key, value string, patterns []*regexp.Regexp) bool {
		return len(f[key]) == 0 || slices.ContainsFunc(f[key], func(want string) bool { return strings.Contains(value, want) }) ||
			slices.ContainsFunc(patterns, func(p *regexp.Regexp) bool { return p.MatchString(value) })
	}
	for _, want := range f["dangling"] {
		if on, err := strconv.ParseBool(want); err == nil && on == used {
			return false
		}
	}
	return contains("name", n.Name, names) && contains("id", n.ID, nil) && f.Match("driver", n.Driver) && f.Match("scope", n.Scope) &&
		f.Match("type", "custom") && f.MatchLabels("label", n.Labels)
}

// swarmView converts a network of the engine that represents a network of the swarm to that network. Workers use it,
// because they have no store.
func swarmView(n network.Network) network.Network {
	n.ID, n.Scope = n.Labels[netopt.Network], "swarm"
	n.Name = protocol.ClusterName(n.Name, n.ID)
	labels := n.Labels
	n.Labels = maps.Clone(labels)
	maps.DeleteFunc(n.Labels, func(k, _ string) bool { return k == netopt.Network || k == netopt.Local })
	v4 := func(c network.IPAMConfig) bool { return c.Subnet.Addr().Is4() }
	if labels[netopt.Local] != "" {
		n.EnableIPv4 = slices.ContainsFunc(n.IPAM.Config, v4)
		return n
	}
	n.Driver, n.Ingress = store.DriverOverlay, n.Options[netopt.Mesh] != ""
	n.IPAM.Driver = "default"           // in the engine, it may be meshd
	if n.Options[netopt.NoIPv4] != "" { // the engine has an unused IPv4 subnet, see hideIPv4
		n.IPAM.Config = slices.DeleteFunc(n.IPAM.Config, v4)
	}
	n.EnableIPv4 = slices.ContainsFunc(n.IPAM.Config, v4) // engines before API 1.48 do not return it
	n.Options = map[string]string{view.OptionVNIs: n.Options[netopt.VNI]}
	return n
}

// hideIPv4 removes the IPv4 addresses of containers from the inspection of a network without IPv4. Older engines do not
// support such networks and assign addresses anyway.
func hideIPv4(n network.Inspect) {
	for id, c := range n.Containers {
		if !n.EnableIPv4 {
			c.IPv4Address = netip.Prefix{}
			n.Containers[id] = c
		}
	}
}
