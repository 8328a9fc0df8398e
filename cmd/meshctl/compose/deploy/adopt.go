package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// lastTasks returns the newest task of each replica that has run, by slot as templates have it.
func lastTasks(ctx context.Context, cli command.Cli, service string) (map[string]swarm.Task, error) {
	list, err := cli.Client().TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", service)})
	rank := func(t swarm.Task) int {
		return -min(tasklife.Rank(t.Status.State), tasklife.Rank(swarm.TaskStateComplete))
	} // one that runs comes last
	slices.SortFunc(list.Items, func(a, b swarm.Task) int { return cmp.Or(rank(a)-rank(b), a.CreatedAt.Compare(b.CreatedAt)) })
	last := map[string]swarm.Task{}
	for _, t := range list.Items {
		ran := t.Status.ContainerStatus != nil && tasklife.Before(swarm.TaskStateReady, t.Status.State) && t.Status.State != swarm.TaskStateRejected
		if ran && t.Labels[label.PreStart]+t.Labels[label.OneOff] == "" {
			last[cmp.Or(strings.TrimPrefix(strconv.Itoa(t.Slot), "0"), t.NodeID)] = t
		}
	}
	return last, err
}

// firstContainer inspects a running container of a service. The result is empty if there is none.
func firstContainer(ctx context.Context, cli command.Cli, service string) (none container.InspectResponse, _ error) {
	tasks, err := lastTasks(ctx, cli, service)
	for _, t := range tasks {
		if !tasklife.Before(t.Status.State, swarm.TaskStateComplete) || t.DesiredState != swarm.TaskStateRunning {
			continue
		}
		engine, err := meshapi.NodeClient(cli.Client(), t.NodeID)
		if err != nil {
			return none, err
		}
		found, err := engine.ContainerInspect(ctx, t.Status.ContainerStatus.ContainerID, client.ContainerInspectOptions{})
		engine.Close()
		return found.Container, err
	}
	return none, err
}

// unkept returns the path of an anonymous volume of a container, or "".
func unkept(c container.InspectResponse) string {
	for _, m := range c.Mounts {
		if volumes.Anonymous(m.Name) && !slices.ContainsFunc(c.HostConfig.Mounts, func(o mount.Mount) bool { return o.Source == m.Name }) {
			return m.Destination
		}
	}
	return ""
}

// unkeptOf is unkept for a service. Only admins see its containers, and deployers its image.
func unkeptOf(ctx context.Context, cli command.Cli, s swarm.Service) (string, error) {
	if c, err := firstContainer(ctx, cli, s.ID); err == nil && (c.ID == "" || c.Config != nil) {
		return unkept(c), nil
	}
	spec := s.Spec.TaskTemplate.ContainerSpec
	req := composeapi.ImageRequest{Project: s.Spec.Labels[convert.LabelNamespace], Ref: spec.Image, Pull: true}
	image, err := composeapi.InspectImage.Call(ctx, meshapi.New(cli.Client()), req)
	return cmp.Or(slices.DeleteFunc(image.Volumes, func(target string) bool {
		return slices.ContainsFunc(spec.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == target })
	})...), err
}

// CheckKept returns an error if the end of a service's tasks would lose data that the next "up" would keep.
func CheckKept(ctx context.Context, cli command.Cli, services []swarm.Service) error {
	for _, s := range services {
		if s.Spec.Labels[label.ImageFacts] != "" {
			continue
		}
		target, err := unkeptOf(ctx, cli, s)
		if err != nil {
			fmt.Fprintf(cli.Err(), "Warning: if the image of %s has a VOLUME without a mount, its data is lost with each task, until \"meshctl compose up\" has run\n", s.Spec.Name)
		} else if target != "" {
			return fmt.Errorf(`service %s would lose the data in %s, for which it has no lasting volume yet: `+
				`run "meshctl compose up" with a current meshd on all nodes first, or give the data up with "meshctl service rm %[1]s"`, s.Spec.Name, target)
		}
	}
	return nil
}

// adoptAll gives the anonymous volumes of the deployed tasks the names that the new version mounts there.
func (d *projectDeploy) adoptAll(ctx context.Context, p *types.Project) error {
	for name := range d.written.Services {
		if _, deployed := d.deployed[name]; !deployed || d.DryRun {
			continue
		}
		if err := d.adopt(ctx, p, name); err != nil {
			return err
		}
	}
	return nil
}

func (d *projectDeploy) adopt(ctx context.Context, p *types.Project, name string) error {
	old := d.deployed[name]
	var gained []mount.Mount
	for _, v := range p.Services[name].Volumes {
		had := slices.ContainsFunc(old.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool { return m.Target == v.Target && m.Source != "" })
		if volume := p.Volumes[v.Source].Name; !had && volume == d.KeptVolume(d.written, d.prepare(d.written.Services[name]), v.Target) {
			options := &mount.VolumeOptions{Labels: map[string]string{convert.LabelNamespace: d.written.Name}}
			gained = append(gained, mount.Mount{Type: mount.TypeVolume, Source: volume, Target: v.Target, VolumeOptions: options})
		}
	}
	if len(gained) == 0 {
		return nil
	}
	tasks, err := lastTasks(ctx, d.cli, old.Name)
	found := false
	for slot, t := range tasks {
		a := composeapi.Adoption{Project: d.written.Name, Task: t.ID, Volumes: map[string]string{}}
		for _, m := range gained {
			a.Volumes[path.Clean(m.Target)] = strings.Replace(m.Source, translate.Slot, slot, 1)
		}
		if err := d.checkNames(t.NodeID, a.Volumes); err != nil {
			return err
		}
		adopted, err := composeapi.Adopt.Call(ctx, meshapi.New(d.cli.Client()), a)
		if err != nil {
			return fmt.Errorf("cannot keep the data that service %s has in %s on node %s: %w", name, gained[0].Target, d.hostname(t.NodeID), err)
		}
		// A volume that the cluster keeps needs no adoption, but a program may have filed its data there under the task's host name.
		_, lasts := kept.Parse(a.Volumes[path.Clean(gained[0].Target)])
		found = found || len(adopted) > 0 || lasts && old.TaskTemplate.ContainerSpec.Hostname == ""
	}
	if !found || label.IsOn(old.Labels[label.Once]) {
		return err
	}
	return d.mountAdopted(ctx, name, p.Services[name].Hostname, gained)
}

// mountAdopted adds mounts to the deployed version of a service. So it also has its data if the deploy is refused or rolled back.
func (d *projectDeploy) mountAdopted(ctx context.Context, name, hostname string, gained []mount.Mount) error {
	found, err := d.cli.Client().ServiceInspect(ctx, d.deployed[name].Name, client.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	s := found.Service
	c := s.Spec.TaskTemplate.ContainerSpec
	for _, m := range gained {
		c.Mounts = append(slices.DeleteFunc(c.Mounts, func(o mount.Mount) bool { return o.Target == m.Target }), m)
	}
	c.Hostname = cmp.Or(c.Hostname, hostname)
	delete(s.Spec.Labels, label.After) // a rollback skips versions that were held
	delete(s.Spec.Labels, label.PreStart)
	_, err = d.cli.Client().ServiceUpdate(ctx, s.ID, client.ServiceUpdateOptions{Version: s.Version, Spec: s.Spec})
	return err
}

// checkNames returns an error if the cluster would take another node's copy for one of the volumes in the values of names.
func (s site) checkNames(node string, names map[string]string) error {
	for _, v := range s.volumes {
		if v.NodeID != node && !v.Remote && slices.Contains(slices.Collect(maps.Values(names)), v.Name) {
			return fmt.Errorf("the data for volume %s is on node %s, but node %s has a volume with that name, too: remove the one that you do not need", v.Name, s.hostname(node), v.Hostname)
		}
	}
	return nil
}

// engineHostname matches the host names that the engine gives containers, and templates that choose among them.
var engineHostname = regexp.MustCompile(`^[0-9a-f]{12}$|^\{\{if eq .Task.Slot "\d+"}}[0-9a-f]{12}\{\{`)

// inheritHostnames lets each replica keep the host name of its container from Compose, or from an earlier meshd.
func (d *projectDeploy) inheritHostnames(ctx context.Context) error {
	d.Hostnames = map[string]string{}
	for name, s := range d.written.Services {
		bySlot, old := map[int]string{}, d.deployed[name].TaskTemplate.ContainerSpec
		switch {
		case old == nil:
			for _, c := range d.here.Containers {
				if c.Service == name {
					bySlot[c.Slot] = c.Hostname
				}
			}
		case strings.HasPrefix(old.Hostname, "{{") && engineHostname.MatchString(old.Hostname):
			d.Hostnames[name] = old.Hostname
		case old.Hostname != "":
			bySlot[1] = old.Hostname
		case !label.InProject(old):
			tasks, err := lastTasks(ctx, d.cli, d.deployed[name].Name)
			if err != nil {
				return err
			}
			for _, t := range tasks {
				bySlot[t.Slot] = fmt.Sprintf("%.12s", t.Status.ContainerStatus.ContainerID)
			}
		}
		const most = 9 // servers with data have few replicas
		maps.DeleteFunc(bySlot, func(slot int, host string) bool { return slot < 1 || slot > most || !engineHostname.MatchString(host) })
		if len(bySlot) > 0 {
			d.Hostnames[name] = hostnameOf(bySlot, max(s.GetScale(), d.Scale[name]), translate.Hostname(d.written.Name, name))
		}
	}
	return nil
}

// hostnameOf returns a template that gives some slots their names, and the rest others.
func hostnameOf(bySlot map[int]string, replicas int, others string) string {
	if replicas <= 1 && bySlot[1] != "" {
		return bySlot[1]
	}
	var cases []string
	for _, slot := range slices.Sorted(maps.Keys(bySlot)) {
		cases = append(cases, fmt.Sprintf(`if eq .Task.Slot "%d"}}%s`, slot, bySlot[slot]))
	}
	return "{{" + strings.Join(cases, "{{else ") + "{{else}}" + others + "{{end}}"
}
