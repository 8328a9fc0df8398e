package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// site is what the cluster has of a project, beside its services.
type site struct {
	volumes []volumesapi.Volume
	nodes   []swarm.Node
	// here describes the node of a project in place.
	here composeapi.Inventory
}

// inventory returns what the nodes have, or nothing if the user is no admin.
func inventory(ctx context.Context, cli command.Cli, req composeapi.InventoryRequest) ([]composeapi.Inventory, error) {
	all, err := composeapi.Inventories.Call(ctx, meshapi.New(cli.Client()), req)
	if errdefs.IsPermissionDenied(err) {
		return nil, nil
	}
	return all, err
}

// listVolumes returns the copies of volumes on which tasks may start.
func listVolumes(ctx context.Context, cli command.Cli) ([]volumesapi.Volume, error) {
	all, err := volumesapi.List.Do(ctx, meshapi.New(cli.Client()))
	return slices.DeleteFunc(all, func(v volumesapi.Volume) bool { return v.Released || v.Invalid }), err
}

// locate decides whether the project is sent or runs in place. A project keeps its mode, also after "down".
func (d *projectDeploy) locate(ctx context.Context, p *types.Project) (err error) {
	nodes, nodesErr := d.cli.Client().NodeList(ctx, client.NodeListOptions{})
	if d.volumes, err = listVolumes(ctx, d.cli); err != nil || nodesErr != nil {
		return cmp.Or(err, nodesErr)
	}
	d.nodes, d.Volumes = nodes.Items, d.knownVolumes()
	node, dir := d.storedPlace()
	asked, sent := d.InPlace || d.TakeOver, d.sentData(p)
	req := composeapi.InventoryRequest{Project: p.Name, Paths: []string{p.WorkingDir}}
	switch {
	case asked && sent != "":
		return fmt.Errorf(`project %s cannot run in place, because %s: run "meshctl compose down", copy the data here with "meshctl volume export", and remove the volume`, p.Name, sent)
	case asked:
	case node == "" && len(d.deployed) > 0:
		return nil
	default:
		req.Node = node
	}
	all, err := inventory(ctx, d.cli, req)
	if err != nil {
		return err
	}
	for _, s := range all {
		switch {
		case s.Machine == composeapi.ThisMachine() && s.Inodes[p.WorkingDir] == translate.Inode(p.WorkingDir) && sent == "":
			d.here = s
		case s.Error != "" && s.NodeID == node && !asked:
			return fmt.Errorf("project %s runs in place on node %s: %s", p.Name, s.Hostname, s.Error)
		case len(s.Containers) > 0:
			return fmt.Errorf(`Docker Compose has containers of project %s on node %s: to keep their data, run "meshctl compose up" there, in %s; otherwise remove them`, //nolint:staticcheck // a name
				p.Name, s.Hostname, cmp.Or(s.Containers[0].Directory, "its directory"))
		}
	}
	return d.chooseMode(ctx, p, node, dir)
}

// knownVolumes returns translate.Facts.Volumes.
func (d *projectDeploy) knownVolumes() map[string][]string {
	nodes := map[string][]string{}
	for _, spec := range d.deployed {
		for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
			nodes[m.Source] = nil
		}
	}
	for _, v := range d.volumes {
		nodes[v.Name] = append(nodes[v.Name], v.NodeID)
	}
	return nodes
}

// chooseMode completes locate. node and dir are the results of storedPlace.
func (d *projectDeploy) chooseMode(ctx context.Context, p *types.Project, node, dir string) error {
	switch asked := d.InPlace || d.TakeOver; {
	case asked && d.here.NodeID == "":
		return errors.New("a project runs in place only if an admin starts it on a node, in a directory of that node")
	case asked:
	case node != "" && (d.here.NodeID != node || dir != "" && !composeapi.SameSource(dir, p.WorkingDir)):
		return fmt.Errorf("project %s runs in place in %s on node %s: run this command there, as an admin. If you have moved the directory with its data, add --in-place",
			p.Name, cmp.Or(dir, "a directory"), d.hostname(node))
	case node == "" && (d.here.NodeID == "" || !d.needsPlace(p)):
		return nil
	}
	d.Empty = d.here.Empty
	d.Node, d.Shared = d.here.NodeID, map[string]composeapi.Network{}
	borrowed, err := d.cli.Client().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", convert.LabelNamespace+"="+p.Name)})
	for _, n := range p.Networks {
		if d.here.Networks[n.Name].Shared || slices.ContainsFunc(borrowed.Items, func(o network.Summary) bool { return o.Labels[label.EngineNetwork] == n.Name }) {
			d.Shared[n.Name] = composeapi.Network{Shared: true, Internal: d.here.Networks[n.Name].Internal}
		}
	}
	return cmp.Or(err, d.checkContainers())
}

// needsPlace reports whether the project has run in its directory on this node, or it uses something here that cannot be sent.
func (d *projectDeploy) needsPlace(p *types.Project) bool {
	for _, n := range p.Networks {
		if d.here.Networks[n.Name].Shared {
			return true
		}
	}
	all, _ := p.WithProfiles([]string{"*"}) // it returns no error
	_, err := d.convert(all)
	return d.here.Ran || d.here.Taken || errors.Is(err, translate.ErrNotSent)
}

// storedPlace returns where the project has run in place. Both results may be empty.
func (d *projectDeploy) storedPlace() (node, dir string) {
	for _, name := range slices.Concat(d.written.ServiceNames(), slices.Sorted(maps.Keys(d.deployed))) {
		if node, dir, found := strings.Cut(d.deployed[name].Labels[label.InPlace], ":"); found {
			return node, dir
		}
	}
	isDirectory := func(v volumesapi.Volume) bool { return kept.IsDirectory(d.written.Name, v.Name) }
	if i := slices.IndexFunc(d.volumes, isDirectory); i >= 0 && len(d.deployed) == 0 {
		node = d.volumes[i].NodeID
	}
	return node, ""
}

// sentData names a volume that has the data of one of the project's paths, or returns "".
func (d *projectDeploy) sentData(p *types.Project) string {
	paths := translate.SentVolumes(p)
	for _, v := range d.volumes {
		if paths[v.Name] != "" {
			return fmt.Sprintf("the data of %s is in the volume %s", paths[v.Name], v.Name)
		}
	}
	return ""
}

func (s site) hostname(node string) string {
	if i := slices.IndexFunc(s.nodes, func(n swarm.Node) bool { return n.ID == node }); i >= 0 {
		return s.nodes[i].Description.Hostname
	}
	return node
}

func (d *projectDeploy) printMode() {
	mode := "is sent: the nodes get copies of its files"
	if d.Node != "" {
		mode = "runs in place: in " + d.written.WorkingDir + " on node " + d.here.Hostname
	}
	if !d.Quiet {
		fmt.Fprintln(d.cli.Err(), terminal.Printable("Project "+d.written.Name+" "+mode))
	}
}
