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

	"github.com/meshd/meshd/cmd/meshctl/compose/builder"
	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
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

// planAll plans the builds of a stack.
func (b *stackBuild) planAll(ctx context.Context, stack *specs.Stack) (err error) {
	// Docker's loader drops most keys of a build. The default context is beside the file that has the service.
	if b.project, err = b.source.project(ctx, func(o *loader.Options) { o.SkipDefaultValues = false }); err != nil {
		return err
	}
	err = b.plan(b.project.ServiceNames())
	stack.DropBuildSecrets(b.project)
	stack.Ignored = append(stack.Ignored, b.ignored...)
	return err
}

// plan adds one build for each image of some services, and of those that they may refer to.
func (b *stackBuild) plan(services []string) error {
	b.planned = map[string]bool{}
	for _, name := range services {
		if err := b.add(name); err != nil {
			return err
		}
	}
	return nil
}

// add adds the build of a service, after those that its Dockerfile may refer to.
func (b *stackBuild) add(service string) error {
	s := b.project.Services[service]
	if _, seen := b.planned[service]; seen || s.Build == nil {
		return nil
	}
	b.planned[service] = false
	name, err := images.Tagged(cmp.Or(s.Image, specs.DefaultImage(b.source.stack, service)))
	if err != nil {
		return fmt.Errorf("services.%s.image: %w", service, err)
	}
	image, err := b.convertSection(s)
	if err != nil {
		return err
	}
	if _, err := os.Stat(image.Context); filepath.IsAbs(image.Context) && err != nil {
		return fmt.Errorf("services.%s.build: %w", service, err)
	}
	if err := b.addBases(s); err != nil {
		return err
	}
	b.planned[service] = true
	switch i := slices.IndexFunc(b.builds, func(o plannedBuild) bool { return o.name == name }); {
	case i < 0:
		b.builds = append(b.builds, plannedBuild{image, service, name, s.Build.Pull, s.DependsOn})
	case !reflect.DeepEqual(b.builds[i].Image, image):
		return fmt.Errorf("services.%s.image: %s builds another image with the name %s", service, b.builds[i].service, name)
	}
	return nil
}

func (b *stackBuild) addBases(s types.ServiceConfig) error {
	for _, base := range basesOf(s) {
		if err := b.add(base); err != nil {
			return err
		}
		if !b.planned[base] {
			return fmt.Errorf("services.%s.build.additional_contexts: %q has no build section, or needs %s itself", s.Name, base, s.Name)
		}
	}
	for _, other := range slices.Sorted(maps.Keys(s.DependsOn)) {
		if len(basesOf(b.project.Services[other])) > 0 { // it may be built on the service that waits for it
			continue
		}
		if err := b.add(other); err != nil {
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

// imageOf returns the name and tag of a service's image, or "" if it has a digest or is invalid.
func (b *stackBuild) imageOf(service string) string {
	name, _ := images.Tagged(cmp.Or(b.project.Services[service].Image, specs.DefaultImage(b.source.stack, service)))
	return name
}
