package compose

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/builder"
	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

func addBuildFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("build", false, "Build the images of services that have a build section, on the manager; implies --detach=false")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if build, _ := cmd.Flags().GetBool("build"); build && !cmd.Flags().Changed("detach") {
			return cmd.Flags().Set("detach", "false")
		}
		return nil
	}
}

// stackBuild builds the images of one deploy.
type stackBuild struct {
	cli           command.Cli
	stack         *stackConfig
	builds        []plannedBuild
	skipped       []string // the services that --build would build
	id            string   // tells its tags from those of other deploys
	quiet, dryRun bool
	// refs has the built images with their digests, by name.
	refs map[string]string
}

// newStackBuild takes the build sections out of a stack, and gives each of their services an image.
func newStackBuild(cli command.Cli, cmd *cobra.Command, stack *stackConfig) (_ *stackBuild, err error) {
	flag := func(name string) bool { on, _ := cmd.Flags().GetBool(name); return on }
	b := &stackBuild{cli: cli, stack: stack, quiet: flag("quiet"), dryRun: flag("dry-run")}
	all := services(stack.config)
	maps.DeleteFunc(all, func(_ string, service map[string]any) bool { return service["build"] == nil })
	if len(all) == 0 {
		return b, nil
	}
	names := slices.Sorted(maps.Keys(all))
	if !flag("build") {
		b.skipped = names
	} else if b.builds, err = stack.planBuilds(cmd.Context()); err != nil {
		return nil, err
	}
	for _, name := range names {
		delete(all[name], "build")
		switch {
		case all[name]["image"] != nil:
		case flag("build"):
			all[name]["image"] = stack.defaultImage(name)
		default:
			image, err := b.deployedImage(cmd.Context(), name)
			if err != nil {
				return nil, err
			}
			all[name]["image"] = image
			stack.pinHooks(map[string]string{stack.defaultImage(name): image})
		}
	}
	return b, nil
}

// deployedImage returns the image that an earlier deploy has built for a service.
func (b *stackBuild) deployedImage(ctx context.Context, service string) (string, error) {
	found, err := b.cli.Client().ServiceInspect(ctx, b.stack.source.stack+"_"+service, client.ServiceInspectOptions{})
	if err != nil && !errdefs.IsNotFound(err) {
		return "", err
	}
	if c := found.Service.Spec.TaskTemplate.ContainerSpec; c != nil && strings.HasPrefix(c.Image, b.stack.defaultImage(service)+"@") {
		return c.Image, nil
	}
	return "", fmt.Errorf("services.%s.build: the image has not been built yet; add --build", service)
}

// run builds all images, and returns the stack's text with their digests.
func (b *stackBuild) run(ctx context.Context, text []byte) ([]byte, error) {
	if len(b.skipped) > 0 {
		fmt.Fprintf(b.cli.Err(), "Not building without --build: %s\n", strings.Join(b.skipped, ", "))
	}
	if len(b.builds) == 0 {
		return text, nil
	}
	if _, err := images.Pin(ctx, b.cli, report.PinRequest{}); err != nil { // fails before a long build
		return nil, err
	}
	b.id = strings.ToLower(rand.Text()[:12])
	defer b.removeOwnTags(ctx)
	built, err := b.buildAll(ctx)
	if err != nil {
		return nil, err
	}
	b.refs, err = images.Pin(ctx, b.cli, report.PinRequest{Images: built, DryRun: b.dryRun})
	if err != nil {
		return nil, err
	}
	b.stack.pinImages(b.refs)
	return b.stack.yaml(false) // it has been escaped
}

// pinImages replaces the images that are in refs, also in services that only name them.
func (r *stackConfig) pinImages(refs map[string]string) {
	for name, service := range services(r.config) {
		if ref := refs[r.imageOf(name)]; ref != "" {
			service["image"] = ref
		}
	}
	r.pinHooks(refs)
}

// buildAll returns the IDs of the images by name. It builds one at a time, because the manager has other work.
func (b *stackBuild) buildAll(ctx context.Context) (map[string]string, error) {
	engine, err := builder.New(ctx, b.cli)
	if err != nil {
		return nil, err
	}
	defer engine.Close()
	built := map[string]string{}
	for _, one := range b.builds {
		var log strings.Builder
		progress := b.progress(&log)
		fmt.Fprintf(progress, "Building %s\n", one.name)
		if built[one.name], err = engine.Build(ctx, b.named(one, built), progress); err != nil {
			fmt.Fprint(b.cli.Err(), log.String())
			return nil, fmt.Errorf("cannot build %s, so nothing was deployed: %w", one.service, err)
		}
	}
	return built, nil
}

// progress returns the writer for the steps of a build. With --quiet it is log, which is shown only after a failure.
func (b *stackBuild) progress(log io.Writer) io.Writer {
	if b.quiet {
		return log
	}
	if file, ok := terminal.Unfiltered(b.cli.Err()).File(); ok {
		return file
	}
	return b.cli.Err()
}

// named returns a build with the names of its image and of the other services' images that it uses. built has those that exist.
func (b *stackBuild) named(one plannedBuild, built map[string]string) builder.Image {
	suffix := ""
	if b.dryRun { // the next deploy without --build must not find this image
		suffix, one.Tags = "-dry-run", nil
	}
	one.Tags = append([]string{b.ownTag(one.name), one.name + suffix}, one.Tags...)
	local := map[string]string{}
	for other := range one.dependsOn {
		if name := b.stack.imageOf(other); built[name] != "" {
			local[strings.TrimSuffix(name, ":latest")] = b.ownTag(name) // as BuildKit looks it up
		}
	}
	for key, source := range one.Contexts {
		delete(local, key)
		if base, ok := strings.CutPrefix(source, types.ServicePrefix); ok {
			local[key] = b.ownTag(b.stack.imageOf(base))
			one.Contexts[key] = "docker-image://" + local[key]
		}
	}
	if one.pull {
		one.Local = local
	}
	return one.Image
}

// untagTimeout limits the removal of tags, which also follows an interrupt.
const untagTimeout = 30 * time.Second

// ownTag returns a name for the image NAME:TAG that no other deploy uses. It keeps the image until that is pinned: with containerd's
// image store, an image is gone as soon as another build takes its last name.
func (b *stackBuild) ownTag(name string) string {
	for i, one := range b.builds {
		if one.name == name {
			return fmt.Sprintf("%s:build-%s-%d", name[:strings.LastIndex(name, ":")], b.id, i)
		}
	}
	return name
}

// removeOwnTags removes the names of ownTag.
func (b *stackBuild) removeOwnTags(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), untagTimeout)
	defer cancel()
	for _, one := range b.builds {
		tag := b.ownTag(one.name)
		if _, err := b.cli.Client().ImageRemove(ctx, tag, client.ImageRemoveOptions{}); err != nil && !errdefs.IsNotFound(err) && !errdefs.IsPermissionDenied(err) {
			fmt.Fprintf(b.cli.Err(), "Warning: cannot remove the temporary tag %s: %v\n", tag, err)
		}
	}
}
