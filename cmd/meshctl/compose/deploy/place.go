package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// place ties a service to the node with its data where the scheduler would not: for paths of a node, and for volumes that belong to no single
// replica. It returns an error if no node has all of its data.
func (d *facts) place(stack *translate.Result, name string) error {
	spec := &stack.Services[name].ServiceSpec
	allowed, placed := d.allowedNodes(spec)
	if !placed {
		return nil
	}
	data, fresh := d.pathsOf(name, spec, allowed) // data has the nodes with each path and volume
	tied := len(data) > 0
	if len(fresh) > 0 && len(allowed) > 1 && len(d.answers(allowed)) == 0 {
		stack.Note(name, "cannot ask the nodes for %s; if one has its data already, name it in a constraint", strings.Join(fresh, ", "))
	}
	found, err := d.findPaths(name, fresh, d.answers(allowed), data)
	if err != nil {
		return err
	}
	tied = d.findVolumes(stack.Project, spec, data) || tied || found
	if slices.Contains(spec.TaskTemplate.Placement.Constraints, "node.id=="+d.Node) { // the user has not chosen to keep it from its volumes
		allowed, data["its directory"] = slices.Concat(allowed, slices.Concat(slices.Collect(maps.Values(data))...)), allowed
	}
	nodes, err := d.withAll(data, allowed)
	if err != nil || !tied || len(nodes) == 0 || slices.Contains(spec.TaskTemplate.Placement.Constraints, "node.id=="+nodes[0]) {
		return err
	}
	node := nodes[max(0, slices.IndexFunc(nodes, d.takesTasks))]
	if was := cmp.Or(d.deployed[name].Labels[label.DataNode], d.Node); slices.Contains(nodes, was) {
		node = was
	}
	spec.Labels[label.DataNode] = node
	spec.TaskTemplate.Placement.Constraints = append(spec.TaskTemplate.Placement.Constraints, "node.id=="+node)
	stack.Note(name, "runs only on node %s, with its data", d.hostname(node))
	return nil
}

// allowedNodes returns the nodes that the constraints of a service allow. placed is false if its data does not matter for its place.
func (s site) allowedNodes(spec *swarm.ServiceSpec) (allowed []string, placed bool) {
	rules, err := placement.RulesOf(&spec.TaskTemplate) // the manager reports the error
	if err != nil || spec.Mode.Global != nil || spec.Mode.GlobalJob != nil || spec.Labels[label.Volume] == volumes.Anywhere {
		return nil, false
	}
	for _, n := range s.nodes {
		if placement.Match(rules.Constraints, &store.Node{Node: n}) {
			allowed = append(allowed, n.ID)
		}
	}
	return allowed, true
}

func (s site) takesTasks(id string) bool {
	return slices.ContainsFunc(s.nodes, func(n swarm.Node) bool { return n.ID == id && placement.Open(&store.Node{Node: n}) })
}

// withAll returns those allowed nodes that have all data. What none of them has is new, or is about to move.
func (s site) withAll(data map[string][]string, allowed []string) ([]string, error) {
	var places []string
	nodes := slices.Clone(allowed)
	for _, name := range slices.Sorted(maps.Keys(data)) {
		if i := slices.IndexFunc(data[name], func(id string) bool { return slices.Contains(allowed, id) }); i >= 0 {
			nodes = slices.DeleteFunc(nodes, func(id string) bool { return !slices.Contains(data[name], id) })
			places = append(places, name+" is on "+s.hostname(data[name][i]))
		}
	}
	if len(nodes) == 0 && len(places) > 0 {
		return nil, fmt.Errorf(`no node has all of its data (%s): bring it together with "meshctl volume move"`, strings.Join(places, ", "))
	}
	return nodes, nil
}

// findVolumes adds the volumes of a service to data. It reports whether one needs a constraint.
func (d *facts) findVolumes(p *types.Project, spec *swarm.ServiceSpec, data map[string][]string) (tied bool) {
	t := &spec.TaskTemplate
	spreads := t.Placement.MaxReplicas > 0 || slices.ContainsFunc(spec.EndpointSpec.Ports, func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost })
	for _, m := range t.ContainerSpec.Mounts {
		alone := &swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{m}}}
		if !volumes.HasAny(alone) || strings.Contains(m.Source, "{{") || m.Target == translate.Anchor || m.Target == translate.Together {
			continue
		}
		followed := hasSingleWriter(p, m.Source) || len(volumes.Owned(spec.Mode, alone)) > 0
		for _, v := range d.volumes {
			if v.Name == m.Source && !v.Remote {
				data[v.Name] = append(data[v.Name], v.NodeID)
			}
			followed = followed || v.Name == m.Source && (v.Remote || slices.ContainsFunc(v.Services, func(owner string) bool { return owner != spec.Name }))
		}
		tied = tied || !followed && !spreads && (len(data[m.Source]) == 1 || len(data[m.Source]) == 0 && !m.ReadOnly)
	}
	return tied
}

// hasSingleWriter reports whether a volume will belong to a replica, which the others then follow.
func hasSingleWriter(p *types.Project, volume string) bool {
	for _, s := range p.Services {
		writes := func(v types.ServiceVolumeConfig) bool {
			return !v.ReadOnly && cmp.Or(p.Volumes[v.Source].Name, p.Name+"_"+v.Source) == volume
		}
		if s.GetScale() <= 1 && slices.ContainsFunc(s.Volumes, writes) {
			return true
		}
	}
	return false
}

// pathsOf returns the absolute paths of a service that are known to be on a node, and the fresh ones. Nodes are asked only about these,
// because a service fills its own.
func (d *facts) pathsOf(name string, spec *swarm.ServiceSpec, allowed []string) (known map[string][]string, fresh []string) {
	known = map[string][]string{}
	if len(allowed) <= 1 && len(spec.TaskTemplate.Placement.Constraints) > 0 {
		return known, nil
	}
	node, was := d.deployed[name].Labels[label.DataNode], d.deployedContainer(name)
	settled := label.InProject(was) || slices.ContainsFunc(was.Mounts, func(m mount.Mount) bool { return m.Target == translate.Anchor })
	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		switch {
		case !translate.IsData(m):
		case !settled || !mounts(was, m.Source), node != "" && !slices.Contains(allowed, node):
			fresh = append(fresh, m.Source)
		case node != "":
			known[m.Source] = []string{node}
		}
	}
	slices.Sort(fresh)
	return known, slices.Compact(fresh)
}

func mounts(c *swarm.ContainerSpec, source string) bool {
	return slices.ContainsFunc(c.Mounts, func(m mount.Mount) bool { return m.Source == source })
}

// inventoryPaths asks the nodes about the fresh paths of all services.
func (d *projectDeploy) inventoryPaths(ctx context.Context, stack stacks.Specs) (err error) {
	req := composeapi.InventoryRequest{Project: stack.Name}
	for name, s := range stack.Services {
		if allowed, placed := d.allowedNodes(&s.ServiceSpec); placed {
			_, fresh := d.pathsOf(name, &s.ServiceSpec, allowed)
			req.Paths = append(req.Paths, fresh...)
		}
	}
	if len(req.Paths) > 0 {
		d.paths, err = inventory(ctx, d.cli, req)
	}
	return err
}

// answers returns what some nodes have said about paths.
func (d *facts) answers(nodes []string) []composeapi.Inventory {
	return slices.DeleteFunc(slices.Clone(d.paths), func(s composeapi.Inventory) bool { return !slices.Contains(nodes, s.NodeID) })
}

// findPaths adds the fresh paths of a service to data. It reports whether one needs a constraint.
func (d *facts) findPaths(name string, fresh []string, all []composeapi.Inventory, data map[string][]string) (tied bool, _ error) {
	silent := slices.IndexFunc(all, func(s composeapi.Inventory) bool { return s.Error != "" })
	for _, path := range fresh {
		for _, s := range all {
			if _, has := s.Inodes[path]; has {
				data[path] = append(data[path], s.NodeID)
			}
		}
		switch n := len(data[path]); {
		case silent >= 0 && (len(all) == 1 || mounts(d.deployedContainer(name), path)):
			delete(data, path) // it runs as before
		case n == 0 && silent >= 0:
			return false, fmt.Errorf("%s may be on node %s (%s): name its node in a constraint", path, all[silent].Hostname, all[silent].Error)
		case n > 1 && n < len(all) && silent < 0:
			return false, fmt.Errorf("%s has files on %d of %d nodes: name the right ones in a constraint", path, n, len(all))
		default:
			lacks := func(s composeapi.Inventory) bool { return s.Error == "" && !slices.Contains(data[path], s.NodeID) }
			tied = tied || n == 1 || n > 1 && slices.ContainsFunc(all, lacks)
		}
	}
	return tied, nil
}
