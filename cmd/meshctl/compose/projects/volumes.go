package projects

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/volumes"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/label"
)

var placeholder = regexp.MustCompile(`{{.*?}}`)

// yields reports whether a name, which may be a template, can stand for a volume.
func yields(template, volume string) bool {
	pattern := placeholder.ReplaceAllStringFunc(template, func(field string) string {
		if strings.Contains(field, ".Slot") {
			return `\E(\d+|[a-z0-9]{25})\Q` // a task without a slot has the ID of its node
		}
		return `\E.+\Q`
	})
	match, _ := regexp.MatchString(`^\Q`+pattern+`\E$`, volume) // an invalid name matches nothing
	return match
}

// mountOf returns the mount of a volume in a service, or nil.
func mountOf(service swarm.Service, volume string) *mount.Mount {
	for _, m := range service.Spec.TaskTemplate.ContainerSpec.Mounts {
		if m.Type == mount.TypeVolume && yields(strings.ReplaceAll(m.Source, "{{.Service.Name}}", service.Spec.Name), volume) {
			return &m
		}
	}
	return nil
}

// ownVolumes returns the volumes that go with the leaving services, and a line for each one of the project that stays.
func (s Stack) ownVolumes(ctx context.Context, file *File, leaving []swarm.Service) (own []volumesapi.Volume, kept []string, _ error) {
	all, err := volumesapi.List.Do(ctx, meshapi.New(s.CLI.Client()))
	if err != nil {
		return nil, nil, err
	}
	services, err := s.CLI.Client().ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return nil, nil, err
	}
	staying := slices.DeleteFunc(services.Items, func(o swarm.Service) bool {
		return slices.ContainsFunc(leaving, func(l swarm.Service) bool { return l.ID == o.ID })
	})
	for _, v := range all {
		if !s.mayOwn(v, file, leaving) {
			continue
		}
		why := s.otherUse(v, staying, leaving)
		if why == "" {
			labels, err := s.labelsOf(ctx, v)
			if err != nil {
				return nil, nil, err
			}
			why = s.foreign(labels, file != nil && slices.Contains(file.Volumes, v.Name))
		}
		if why == "" {
			own = append(own, v)
		} else {
			kept = append(kept, fmt.Sprintf("Keeping volume %s on %s: %s", v.Name, v.Hostname, why))
		}
	}
	return own, kept, nil
}

func (s Stack) prefixOf(name string) bool { return strings.HasPrefix(name, s.Name+"_") }

// mayOwn reports whether a volume looks like one of the project.
func (s Stack) mayOwn(v volumesapi.Volume, file *File, leaving []swarm.Service) bool {
	switch {
	case v.KeptBy != "", v.NodeState == "removed" && len(v.Services) == 0:
		return false
	case file != nil:
		return slices.ContainsFunc(file.Volumes, func(name string) bool { return yields(name, v.Name) })
	}
	return s.prefixOf(v.Name) || slices.ContainsFunc(v.Services, s.prefixOf) ||
		slices.ContainsFunc(leaving, func(o swarm.Service) bool { return mountOf(o, v.Name) != nil })
}

// otherUse returns why a volume stays according to the services, or "".
func (s Stack) otherUse(v volumesapi.Volume, staying, leaving []swarm.Service) string {
	for _, o := range staying {
		if mountOf(o, v.Name) != nil {
			return "service " + o.Spec.Name + " uses it"
		}
	}
	for _, owner := range v.Services {
		if !s.prefixOf(owner) {
			return "it has the data of service " + owner
		}
	}
	for _, o := range leaving {
		switch m := mountOf(o, v.Name); {
		case m == nil:
		case m.VolumeOptions == nil || m.VolumeOptions.Labels[convert.LabelNamespace] == "":
			return "it is external"
		case m.VolumeOptions.Labels[label.Directory] != "":
			return s.foreign(m.VolumeOptions.Labels, true)
		}
	}
	return ""
}

// foreign returns why a volume stays according to its labels, or "". One that the project declares needs none, as after an import.
func (s Stack) foreign(labels map[string]string, declared bool) string {
	switch stack := labels[convert.LabelNamespace]; {
	case labels[label.Directory] != "":
		return "it stands for the directory " + labels[label.Directory]
	case stack != s.Name && (stack != "" || !declared):
		return "this project has not created it"
	}
	return ""
}

// labelsOf returns the labels of a volume, or nil if it is missing.
func (s Stack) labelsOf(ctx context.Context, v volumesapi.Volume) (map[string]string, error) {
	if v.NodeState != swarm.NodeStateReady {
		return nil, fmt.Errorf(`volume %s is on node %s, which is %s: bring the node back, `+
			`or leave out -v and give its data up with "meshctl volume release %[1]s"`,
			v.Name, v.Hostname, v.NodeState)
	}
	var found client.VolumeInspectResult
	err := volumes.OnNode(s.CLI, v.NodeID, func(engine client.APIClient) (err error) {
		found, err = engine.VolumeInspect(ctx, v.Name, client.VolumeInspectOptions{})
		return err
	})
	if err != nil && !errdefs.IsNotFound(err) {
		return nil, fmt.Errorf("volume %s on node %s: %w", v.Name, v.Hostname, err)
	}
	return found.Volume.Labels, nil
}
