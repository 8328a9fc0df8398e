package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// planMove returns the request that takes the project from Compose.
func (d *projectDeploy) planMove(stack translate.Result) (composeapi.Move, error) {
	p := d.written
	move := composeapi.Move{
		Project: p.Name, Node: d.Node, Stop: d.TakeOver, Client: composeapi.Process(strconv.Itoa(os.Getpid())), Rename: map[string]string{},
		Shared: slices.Collect(maps.Keys(d.Shared)), Missing: stack.Missing, Directories: d.directories(stack.Specs),
	}
	for name, n := range d.here.Networks {
		if n.Shared {
			move.Shared = append(move.Shared, name)
		}
	}
	for name, s := range p.AllServices() {
		for slot := 1; slot <= max(1, s.GetScale()); slot++ {
			c := composeapi.Container{Service: name, Slot: slot, Tag: d.composeImage(s)}
			c.Name = cmp.Or(s.ContainerName, fmt.Sprintf("%s-%s-%d", p.Name, name, slot))
			if _, chosen := p.Services[name]; chosen {
				c.Image, c.Sources, c.Writes = d.Images[name].Ref, mountsOf(stack.Project, c), writesOf(stack.Project, c)
				c.Mounts = maps.Clone(c.Sources)
				maps.DeleteFunc(c.Mounts, func(target, source string) bool { return source != d.keptVolume(c, target) })
			}
			move.Containers = append(move.Containers, c)
		}
	}
	for _, c := range d.here.Containers {
		next := mountsOf(stack.Project, c)
		if err := d.matchMounts(c, next, move.Rename); err != nil {
			return move, err
		}
		dir := translate.DataDirectory(d.Images[c.Service], p.Services[c.Service])
		if dir != "" && c.Mounts[dir] == "" && next[dir] == d.keptVolume(c, dir) {
			move.Copy = append(move.Copy, composeapi.Copy{Service: c.Service, Slot: c.Slot, Path: dir, Volume: next[dir]})
			if err := d.checkNames(move.Node, map[string]string{dir: next[dir]}); err != nil {
				return move, err
			}
		}
	}
	return move, d.checkNames(move.Node, move.Rename)
}

// directories returns the volumes for the directories that the stack has after the deploy.
func (d *facts) directories(stack stacks.Specs) (all []mount.Mount) {
	specs := maps.Clone(d.deployed)
	for name, s := range stack.Services {
		specs[name] = s.ServiceSpec
	}
	for _, spec := range specs {
		for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
			if strings.HasPrefix(m.Target, label.InPlaceTarget) {
				all = append(all, m)
			}
		}
	}
	return all
}

// matchMounts adds the anonymous volumes of a container to rename. It returns an error if the container runs with data that its service
// would not get, as with other files or variables.
func (d *projectDeploy) matchMounts(c composeapi.Container, next, rename map[string]string) error {
	declared := slices.Collect(maps.Values(d.written.Volumes))
	for target, source := range c.Mounts {
		named := slices.ContainsFunc(declared, func(v types.VolumeConfig) bool { return v.Name == next[target] })
		switch {
		case composeapi.SameSource(source, next[target]):
		case volumes.Anonymous(source) && next[target] != "" && !named && !path.IsAbs(next[target]):
			rename[source] = next[target]
		case c.Running:
			return fmt.Errorf("nothing was changed, because the container %s has %s at %s, which service %s would not get: "+
				"use the same files and variables as with Docker Compose", c.Name, source, target, c.Service)
		case volumes.Anonymous(source):
			rename[source] = cmp.Or(rename[source], d.keptVolume(c, target))
		}
	}
	return d.checkNames(d.Node, c.Mounts)
}

// mountsOf returns the sources of the mounts that the task for a container gets, by target.
func mountsOf(p *types.Project, c composeapi.Container) map[string]string {
	sources := map[string]string{}
	for _, v := range p.Services[c.Service].Volumes {
		sources[path.Clean(v.Target)] = strings.Replace(cmp.Or(p.Volumes[v.Source].Name, v.Source), translate.Slot, strconv.Itoa(c.Slot), 1)
	}
	return sources
}

// writesOf is like mountsOf, for the writable mounts that the container would have under Compose too.
func writesOf(p *types.Project, c composeapi.Container) map[string]string {
	sources := mountsOf(p, c)
	for _, v := range p.Services[c.Service].Volumes {
		if v.ReadOnly || v.Source == "" || strings.HasPrefix(v.Target, label.OwnTargets) {
			delete(sources, path.Clean(v.Target))
		}
	}
	return sources
}

func (d *projectDeploy) keptVolume(c composeapi.Container, target string) string {
	s := d.written.AllServices()[c.Service]
	s.Name = c.Service // it may have left the project
	return strings.Replace(d.KeptVolume(d.written, s, target), translate.Slot, strconv.Itoa(c.Slot), 1)
}
