package compose

import (
	"cmp"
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

	"github.com/meshd/meshd/cmd/meshctl/compose/builder"
	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/images/imagesapi"
	"github.com/meshd/meshd/meshd/report"
)

// stackBuild builds the images of one deploy.
type stackBuild struct {
	cli     command.Cli
	source  *composeSource
	project *types.Project
	// dryRun builds images under other names, and nameOnly builds none.
	quiet, dryRun, nameOnly bool
	// existing has the images that need no build, with their digests, by name.
	existing map[string]string
	skipped  []string // the services that --build would build

	builds  []plannedBuild
	planned map[string]bool // by service; false while its dependencies are added
	ignored []specs.Key
	id      string // tells its tags from those of other deploys
}

// run builds the images of a stack, unless its deploy would be refused. It returns them and the existing ones.
func (b *stackBuild) run(ctx context.Context, stack stacks.Specs, prune bool) (map[string]string, error) {
	if len(b.skipped) > 0 {
		fmt.Fprintf(b.cli.Err(), "Not building without --build: %s\n", strings.Join(slices.Sorted(slices.Values(b.skipped)), ", "))
	}
	if len(b.builds) == 0 {
		return b.existing, nil
	}
	check := report.StackCheck{Prune: prune}
	for _, one := range b.builds {
		check.Builds = append(check.Builds, one.name)
	}
	if err := cmp.Or(stack.CheckGrants(ctx, b.cli.Client(), check), b.source.addLocation(stack.Check(ctx, b.cli.Client()))); err != nil {
		return nil, err
	}
	if b.nameOnly {
		for _, name := range check.Builds {
			fmt.Fprintln(b.cli.Out(), "build image", terminal.Printable(name))
		}
		return b.existing, nil
	}
	refs, err := b.buildAndPin(ctx)
	maps.Copy(b.existing, refs)
	return b.existing, err
}

// buildAndPin builds the planned images, and returns them with their digests, by name.
func (b *stackBuild) buildAndPin(ctx context.Context) (map[string]string, error) {
	if _, err := images.Pin(ctx, b.cli, imagesapi.PinRequest{}); err != nil { // fails before a long build
		return nil, err
	}
	b.id = strings.ToLower(rand.Text()[:12])
	defer b.removeOwnTags(ctx)
	built, err := b.buildAll(ctx)
	if err != nil {
		return nil, err
	}
	return images.Pin(ctx, b.cli, imagesapi.PinRequest{Images: built, DryRun: b.dryRun})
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
		if name := b.imageOf(other); built[name] != "" {
			local[strings.TrimSuffix(name, ":latest")] = b.ownTag(name) // as BuildKit looks it up
		}
	}
	for key, source := range one.Contexts {
		delete(local, key)
		if base, ok := strings.CutPrefix(source, types.ServicePrefix); ok {
			local[key] = b.ownTag(b.imageOf(base))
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
