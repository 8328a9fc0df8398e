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
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol/project"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// place ties a service to the node with its data where the scheduler would not: for paths of a node, and for volumes that belong to no single
// replica. It returns an error if no node has all of its data.
func (d *projectDeploy) place(ctx context.Context, spec *swarm.ServiceSpec) error {
	rules, err := placement.RulesOf(&spec.TaskTemplate)
	if err != nil || spec.Mode.Global != nil || spec.Mode.GlobalJob != nil || spec.Labels[label.Volume] == volumes.Anywhere {
		return nil //nolint:nilerr // the manager reports it
	}
	var allowed []string
	for _, n := range d.nodes {
		if placement.Match(rules.Constraints, &store.Node{Node: n}) {
			allowed = append(allowed, n.ID)
		}
	}
	data := map[string][]string{} // the nodes that have each volume and path
	tied := d.findVolumes(spec, data)
	if len(allowed) > 1 || len(rules.Constraints) == 0 {
		found, err := d.findPaths(ctx, spec, allowed, data)
		if tied = tied || found; err != nil {
			return err
		}
	}
	if slices.Contains(spec.TaskTemplate.Placement.Constraints, "node.id=="+d.facts.Node) { // the user has not chosen to keep it from its volumes
		allowed, data["its directory"] = slices.Concat(allowed, slices.Concat(slices.Collect(maps.Values(data))...)), allowed
	}
	nodes, err := d.withAll(data, allowed)
	if err != nil || !tied || len(nodes) == 0 || slices.Contains(spec.TaskTemplate.Placement.Constraints, "node.id=="+nodes[0]) {
		return err
	}
	node := nodes[max(0, slices.IndexFunc(nodes, d.takesTasks))]
	if was := cmp.Or(d.deployed[d.local(spec.Name)].Labels[label.DataNode], d.facts.Node); slices.Contains(nodes, was) {
		node = was
	}
	spec.Labels[label.DataNode] = node
	spec.TaskTemplate.Placement.Constraints = append(spec.TaskTemplate.Placement.Constraints, "node.id=="+node)
	fmt.Fprintln(d.cli.Err(), terminal.Printable("Note: "+d.local(spec.Name)+" runs only on node "+d.hostname(node)+", with its data"))
	return nil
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
func (d *projectDeploy) findVolumes(spec *swarm.ServiceSpec, data map[string][]string) (tied bool) {
	t := &spec.TaskTemplate
	spreads := t.Placement.MaxReplicas > 0 || slices.ContainsFunc(spec.EndpointSpec.Ports, func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost })
	for _, m := range t.ContainerSpec.Mounts {
		alone := &swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{m}}}
		if !volumes.HasAny(alone) || strings.Contains(m.Source, "{{") || m.Target == translate.Anchor || m.Target == translate.Together {
			continue
		}
		followed := d.hasSingleWriter(m.Source) || len(volumes.Owned(spec.Mode, alone)) > 0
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
func (d *projectDeploy) hasSingleWriter(volume string) bool {
	for _, s := range d.translated.Services {
		writes := func(v types.ServiceVolumeConfig) bool {
			return !v.ReadOnly && cmp.Or(d.translated.Volumes[v.Source].Name, d.translated.Name+"_"+v.Source) == volume
		}
		if s.GetScale() <= 1 && slices.ContainsFunc(s.Volumes, writes) {
			return true
		}
	}
	return false
}

// findPaths adds the absolute paths of a service to data. It reports whether one needs a constraint. Nodes are asked only about new paths,
// because a service fills its own.
func (d *projectDeploy) findPaths(ctx context.Context, spec *swarm.ServiceSpec, allowed []string, data map[string][]string) (tied bool, _ error) {
	old, req := d.deployed[d.local(spec.Name)], project.SurveyRequest{Project: d.written.Name}
	was := cmp.Or(old.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{})
	settled := label.InProject(was) || slices.ContainsFunc(was.Mounts, func(m mount.Mount) bool { return m.Target == translate.Anchor })
	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		switch node := old.Labels[label.DataNode]; {
		case !translate.IsData(m):
		case !settled || !slices.ContainsFunc(was.Mounts, func(o mount.Mount) bool { return o.Source == m.Source }), node != "" && !slices.Contains(allowed, node):
			req.Paths = append(req.Paths, m.Source)
		case node != "":
			data[m.Source], tied = []string{node}, true
		}
	}
	if len(req.Paths) == 0 {
		return tied, nil
	}
	all, err := survey(ctx, d.cli, req)
	all = slices.DeleteFunc(all, func(s project.Survey) bool { return !slices.Contains(allowed, s.NodeID) })
	if slices.ContainsFunc(all, func(s project.Survey) bool { return s.Error == project.TooOld }) {
		all = nil
	}
	silent := slices.IndexFunc(all, func(s project.Survey) bool { return s.Error != "" })
	for _, path := range slices.Compact(slices.Sorted(slices.Values(req.Paths))) {
		for _, s := range all {
			if _, has := s.Inodes[path]; has {
				data[path] = append(data[path], s.NodeID)
			}
		}
		switch n := len(data[path]); {
		case silent >= 0 && (len(all) == 1 || slices.ContainsFunc(was.Mounts, func(m mount.Mount) bool { return m.Source == path })):
			delete(data, path) // it runs as before
		case n == 0 && silent >= 0:
			return false, fmt.Errorf("%s may be on node %s (%s): name its node in a constraint", path, all[silent].Hostname, all[silent].Error)
		case n > 1 && n < len(all) && silent < 0:
			return false, fmt.Errorf("%s has files on %d of %d nodes: name the right ones in a constraint", path, n, len(all))
		case len(all) == 0 && len(allowed) > 1:
			fmt.Fprintf(d.cli.Err(), "Warning: cannot ask the nodes for %s; if one has its data already, name it in a constraint\n", terminal.Printable(path))
		default:
			lacks := func(s project.Survey) bool { return s.Error == "" && !slices.Contains(data[path], s.NodeID) }
			tied = tied || n == 1 || n > 1 && slices.ContainsFunc(all, lacks)
		}
	}
	return tied, err
}
