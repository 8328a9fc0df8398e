package compose

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/cmd/meshctl/builder"
	"github.com/meshd/meshd/cmd/meshctl/images"
)

// plannedBuild is an image to build.
type plannedBuild struct {
	builder.Image
	service   string // the first one that describes it
	name      string // with a tag
	pull      bool
	dependsOn types.DependsOnConfig
}

// buildPlanner puts the builds of a stack in order.
type buildPlanner struct {
	stack   *stackConfig
	project *types.Project
	done    map[string]bool // by service; false while its dependencies are added
	builds  []plannedBuild
}

// planBuilds checks the build sections, and returns one build for each image.
func (r *stackConfig) planBuilds(ctx context.Context) ([]plannedBuild, error) {
	// Docker's loader drops most keys of a build. The default context is beside the file that has the service.
	project, err := r.source.project(ctx, func(o *loader.Options) { o.SkipDefaultValues = false })
	if err != nil {
		return nil, err
	}
	return r.planBuildsOf(project, project.ServiceNames())
}

// planBuildsOf returns the builds of some services, and of those that they may refer to.
func (r *stackConfig) planBuildsOf(project *types.Project, names []string) ([]plannedBuild, error) {
	p := buildPlanner{stack: r, project: project, done: map[string]bool{}}
	for _, name := range names {
		if err := p.add(name); err != nil {
			return nil, err
		}
	}
	r.removeBuildSecrets(project)
	return p.builds, nil
}

// add adds the build of a service, after those that its Dockerfile may refer to.
func (p *buildPlanner) add(service string) error {
	s := p.project.Services[service]
	if _, seen := p.done[service]; seen || s.Build == nil {
		return nil
	}
	p.done[service] = false
	name, err := images.Tagged(cmp.Or(s.Image, p.stack.defaultImage(service)))
	if err != nil {
		return fmt.Errorf("services.%s.image: %w", service, err)
	}
	image, err := p.stack.convertBuild(p.project, s)
	if err != nil {
		return err
	}
	if _, err := os.Stat(image.Context); filepath.IsAbs(image.Context) && err != nil {
		return fmt.Errorf("services.%s.build: %w", service, err)
	}
	if err := p.addBases(s); err != nil {
		return err
	}
	p.done[service] = true
	switch i := slices.IndexFunc(p.builds, func(b plannedBuild) bool { return b.name == name }); {
	case i < 0:
		p.builds = append(p.builds, plannedBuild{image, service, name, s.Build.Pull, s.DependsOn})
	case !reflect.DeepEqual(p.builds[i].Image, image):
		return fmt.Errorf("services.%s.image: %s builds another image with the name %s", service, p.builds[i].service, name)
	}
	return nil
}

func (p *buildPlanner) addBases(s types.ServiceConfig) error {
	for _, base := range basesOf(s) {
		if err := p.add(base); err != nil {
			return err
		}
		if !p.done[base] {
			return fmt.Errorf("services.%s.build.additional_contexts: %q has no build section, or needs %s itself", s.Name, base, s.Name)
		}
	}
	for _, other := range slices.Sorted(maps.Keys(s.DependsOn)) {
		if len(basesOf(p.project.Services[other])) > 0 { // it may be built on the service that waits for it
			continue
		}
		if err := p.add(other); err != nil {
			return err
		}
	}
	return nil
}

// basesOf returns the services whose images are additional contexts of a service's build.
func basesOf(s types.ServiceConfig) (names []string) {
	if s.Build == nil {
		return nil
	}
	for _, source := range slices.Sorted(maps.Values(s.Build.AdditionalContexts)) {
		if base, ok := strings.CutPrefix(source, types.ServicePrefix); ok {
			names = append(names, base)
		}
	}
	return names
}

// defaultImage returns the image's name for a service that has a build section and no image.
func (r *stackConfig) defaultImage(service string) string {
	return strings.ToLower(r.source.stack+"_"+service) + ":latest"
}

// imageOf returns the name and tag of a service's image, or "" if it has a digest or is invalid.
func (r *stackConfig) imageOf(service string) string {
	image, _ := mapAt(r.config, "services", service)["image"].(string)
	name, _ := images.Tagged(image)
	return name
}

// keepBuilds restores the build sections of a file that Docker's loader has dropped, because it knows none of their keys.
func (r *stackConfig) keepBuilds(file map[string]any) {
	for name, service := range services(r.config) {
		if service != nil && service["build"] == nil && mapAt(file, "services", name)["build"] != nil {
			service["build"] = map[string]any{"context": "."}
		}
	}
}
