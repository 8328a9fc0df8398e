package specs

import (
	"cmp"
	"fmt"
	"io/fs"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/compose/convert"
	dockertypes "github.com/docker/cli/cli/compose/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/stacks"
)

// keepOrigins notes where secrets and configs without a file have their data. Config gets no data from the environment, as it is printed.
func (s *Stack) keepOrigins() (err error) {
	origin := func(path string, o types.FileObjectConfig) map[string]any {
		switch _, set := s.project.Environment.Resolve(o.Environment); {
		case o.Environment != "" && !set:
			err = fmt.Errorf("%s: the environment variable %s is not set", path, o.Environment)
		case o.Environment != "":
			return map[string]any{"environment": o.Environment}
		case o.Content != "":
			return map[string]any{"content": o.Content}
		}
		return nil
	}
	for key, o := range s.Config.Secrets {
		o.Extras = origin("secrets."+key, types.FileObjectConfig(s.project.Secrets[key]))
		s.Config.Secrets[key] = o
	}
	for key, o := range s.Config.Configs {
		o.Extras = origin("configs."+key, types.FileObjectConfig(s.project.Configs[key]))
		s.Config.Configs[key] = o
	}
	return err
}

// DropBuildSecrets keeps the secrets that only the builds of a project use out of the cluster.
func (s *Stack) DropBuildSecrets(p *types.Project) {
	var ofBuilds, ofTasks []types.ServiceSecretConfig
	for _, service := range p.Services {
		ofTasks = append(ofTasks, service.Secrets...)
		if service.Build != nil {
			ofBuilds = append(ofBuilds, service.Build.Secrets...)
		}
	}
	for _, ref := range ofBuilds {
		if !slices.ContainsFunc(ofTasks, func(used types.ServiceSecretConfig) bool { return used.Source == ref.Source }) {
			delete(s.Config.Secrets, ref.Source)
		}
	}
}

// addObject converts a secret or a config.
func (c *conversion) addObject(secret bool, key string, o dockertypes.FileObjectConfig, more types.FileObjectConfig) (err error) {
	object := stacks.Object{Secret: secret, Name: c.nameOf(key, o.Name, o.External)}
	c.objects[stacks.Object{Secret: secret, Name: key}] = object
	spec := swarm.SecretSpec{Annotations: swarm.Annotations{Name: object.Name, Labels: convert.AddStackLabel(c.namespace, o.Labels)}}
	switch {
	case o.External.External:
		return nil
	case o.Driver != "" && o.File+more.Environment != "":
		return fmt.Errorf("%ss.%s: the data comes either from a driver or from here; keep one of them", object.Kind(), key)
	case o.Driver != "":
		spec.Driver = &swarm.Driver{Name: o.Driver, Options: o.DriverOpts}
	case more.Environment != "":
		spec.Data = []byte(c.project.Environment[more.Environment])
	case more.Content != "":
		spec.Data = []byte(more.Content)
	default:
		if spec.Data, err = c.read(o.File); err != nil {
			return fmt.Errorf("%ss.%s.file: %w", object.Kind(), key, err)
		}
	}
	if o.TemplateDriver != "" {
		spec.Templating = &swarm.Driver{Name: o.TemplateDriver}
	}
	c.out.Objects[object] = spec
	return nil
}

// references returns a container with the secrets and configs of a service. An error continues the path after the service's name.
func (c *conversion) references(s *Service) (refs swarm.ContainerSpec, err error) {
	var files []stacks.File
	add := func(secret bool, i int, ref dockertypes.FileReferenceConfig) {
		key := stacks.Object{Secret: secret, Name: ref.Source}
		file := stacks.File{Object: c.objects[key], Target: swarm.SecretReferenceFileTarget{
			Name: cmp.Or(ref.Target, ref.Source), UID: cmp.Or(ref.UID, "0"), GID: cmp.Or(ref.GID, "0"),
			Mode: fs.FileMode(*cmp.Or(ref.Mode, new(uint32(0o444)))),
		}}
		switch same := slices.IndexFunc(files, func(f stacks.File) bool { return f.Secret == secret && f.Target.Name == file.Target.Name }); {
		case file.Name == "":
			err = fmt.Errorf(".%ss.%d: there is no %[1]s %[3]q below %[1]ss", key.Kind(), i, ref.Source)
		case same < 0:
			files = append(files, file)
		case files[same] != file:
			err = fmt.Errorf(".%ss.%d: another %[1]s has the same target", key.Kind(), i)
		}
	}
	for i, ref := range s.Secrets {
		add(true, i, dockertypes.FileReferenceConfig(ref))
	}
	for i, ref := range s.Configs {
		add(false, i, dockertypes.FileReferenceConfig(ref))
	}
	stacks.SetFiles(&refs, files)
	if config, found := c.objects[stacks.Object{Name: s.CredentialSpec.Config}]; found {
		refs.Configs = append(refs.Configs, &swarm.ConfigReference{ConfigName: config.Name, Runtime: &swarm.ConfigReferenceRuntimeTarget{}})
	}
	return refs, err
}
