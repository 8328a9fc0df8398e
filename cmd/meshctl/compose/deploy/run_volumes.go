package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/format"
	composepaths "github.com/compose-spec/compose-go/v2/paths"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
)

// addVolumes adds the mounts of "run -v" to a template. They replace what it has at their targets.
func (r *rendering) addVolumes(ctx context.Context, t *swarm.TaskSpec, volumes []string) error {
	c := t.ContainerSpec
	var paths []string
	for _, text := range volumes {
		v, err := format.ParseVolume(text)
		declared := r.written.Volumes[v.Source]
		m := mount.Mount{Type: mount.Type(v.Type), Source: cmp.Or(declared.Name, v.Source), Target: v.Target, ReadOnly: v.ReadOnly}
		if err == nil && v.Type == types.VolumeTypeBind {
			m.Source, err = filepath.Abs(composepaths.ExpandUser(v.Source))
			paths = append(paths, m.Source)
		} else if v.Volume != nil {
			m.VolumeOptions = &mount.VolumeOptions{NoCopy: v.Volume.NoCopy}
			if declared.Driver != "" || len(declared.DriverOpts) > 0 {
				m.VolumeOptions.DriverConfig = &mount.Driver{Name: declared.Driver, Options: declared.DriverOpts}
			}
		}
		if err != nil {
			return fmt.Errorf("--volume %s: %w", text, err)
		}
		stacks.SetFiles(c, slices.DeleteFunc(stacks.FilesOf(c), func(f stacks.File) bool { return below(f.Target.Name, m.Target) }))
		c.Mounts = append(slices.DeleteFunc(c.Mounts, func(o mount.Mount) bool { return o.Target == m.Target }), m)
	}
	if len(paths) == 0 {
		return nil
	}
	return r.bindHere(ctx, t, paths)
}

// bindHere keeps a task on this machine. Like Compose, it creates a directory for each path that is missing.
func (r *rendering) bindHere(ctx context.Context, t *swarm.TaskSpec, paths []string) error {
	const advice = "pass the data through the command's input or output"
	nodes, err := inventory(ctx, r.cli, composeapi.InventoryRequest{Project: r.written.Name})
	i := slices.IndexFunc(nodes, func(s composeapi.Inventory) bool { return s.Machine == composeapi.ThisMachine() })
	if i < 0 {
		return cmp.Or(err, errors.New("--volume: only an admin on a node can mount a path; "+advice))
	}
	for _, m := range t.ContainerSpec.Mounts { // the scheduler would follow the volume, whatever the constraints say
		for _, v := range r.volumes {
			if v.Name == m.Source && !v.Remote && v.NodeID != nodes[i].NodeID {
				return fmt.Errorf("--volume: %s is on this node, but volume %s is on %s; %s", paths[0], v.Name, v.Hostname, advice)
			}
		}
	}
	t.Placement.Constraints = append(t.Placement.Constraints, "node.id=="+nodes[i].NodeID)
	for _, path := range paths {
		if _, missing := os.Lstat(path); errors.Is(missing, fs.ErrNotExist) {
			err = cmp.Or(err, os.MkdirAll(path, 0o755))
		}
	}
	return err
}
