package deploy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// A service keeps the digest of its image, and a node pulls that when it gets a task. So Pull notes which of the deployed images are
// outdated, and the next deploy looks their tags up again. The note is a label of a config, which all clients see, and which goes with
// the stack. A change of the service would run jobs again, and new data of the config would count as a deploy.
const outdatedConfig, outdatedLabel = "_outdated-images", "outdated."

// PullOptions are the flags of "compose pull".
type PullOptions struct {
	IncludeDeps, IgnoreFailures, IgnoreBuildable, Quiet bool
}

// Pull looks for newer images of services, which the next deploy then uses.
func (o *Project) Pull(ctx context.Context, cli command.Cli, services []string, pull PullOptions) (failed error) {
	d, err := o.load(ctx, cli, UpOptions{Services: services, NoDeps: !pull.IncludeDeps})
	if err != nil {
		return err
	}
	labels, err := outdated(ctx, cli.Client(), d.written.Name)
	if err != nil {
		return err
	}
	for _, name := range d.written.ServiceNames() {
		s := d.written.Services[name]
		if s.Image == "" || s.Build != nil && pull.IgnoreBuildable || !mayPull(s) {
			continue
		}
		ref, err := lookUp(ctx, cli, s.Image)
		if err == nil {
			err = replaceLocal(ctx, cli, s.Image, ref, d.deployed[name].Labels[label.InPlace] != "")
		}
		switch {
		case err != nil && (s.Build != nil || pull.IgnoreFailures):
			fmt.Fprintln(cli.Err(), "Warning:", terminal.Printable(err.Error()))
		case err != nil:
			failed = errors.Join(failed, err)
		case !pull.Quiet:
			fmt.Fprintln(cli.Err(), terminal.Printable(name+": found "+ref))
		}
		for other, spec := range d.deployed { // as in Compose, the tag changes for all
			if runs := spec.TaskTemplate.ContainerSpec.Image; err == nil && runs != ref && (other == name || spec.Labels[convert.LabelImage] == s.Image) {
				labels[outdatedLabel+other] = runs
			}
		}
	}
	if len(labels) > 0 {
		labels[convert.LabelNamespace] = d.written.Name
		spec := swarm.SecretSpec{Annotations: swarm.Annotations{Labels: labels}, Data: []byte("meshctl compose pull\n")}
		_, _, err = stacks.Object{Name: d.written.Name + outdatedConfig}.Put(ctx, cli.Client(), spec)
	}
	return errors.Join(failed, err)
}

func mayPull(s types.ServiceConfig) bool {
	return s.PullPolicy != types.PullPolicyNever && s.PullPolicy != types.PullPolicyBuild
}

// lookUp returns the name of an image with its current digest.
func lookUp(ctx context.Context, cli command.Cli, image string) (string, error) {
	if strings.Contains(image, "@") {
		return image, nil
	}
	tagged, err := images.Tagged(image)
	if err != nil {
		return "", err
	}
	auth, err := command.RetrieveAuthTokenFromImage(cli.ConfigFile(), image)
	if err != nil {
		return "", err
	}
	found, err := cli.Client().DistributionInspect(ctx, tagged, client.DistributionInspectOptions{EncodedRegistryAuth: auth})
	if err != nil {
		return "", fmt.Errorf("cannot pull %s: %w", image, err)
	}
	return tagged + "@" + found.Descriptor.Digest.String(), nil
}

// replaceLocal pulls an image if the manager's engine has an older one under its tag. After "down", a project in place starts with that.
// For a service in place it also pulls a missing tag, which "down" would give to the old image.
func replaceLocal(ctx context.Context, cli command.Cli, image, ref string, inPlace bool) error {
	_, digest, _ := strings.Cut(ref, "@")
	local, _ := cli.Client().ImageInspect(ctx, image)  // it need not exist, and deployers do not see it
	own, _ := compose.Pinned(ctx, cli.Client(), image) // likewise
	if local.ID == "" && !inPlace || local.ID == digest || own == ref || strings.Contains(strings.Join(local.RepoDigests, " "), digest) {
		return nil
	}
	auth, _ := command.RetrieveAuthTokenFromImage(cli.ConfigFile(), image) // the lookup has used it
	pulling, err := cli.Client().ImagePull(ctx, image, client.ImagePullOptions{RegistryAuth: auth})
	if errdefs.IsPermissionDenied(err) { // only admins run projects in place
		return nil
	} else if err != nil {
		return err
	}
	return pulling.Wait(ctx)
}

// outdated returns the notes of Pull.
func outdated(ctx context.Context, api client.APIClient, stack string) (map[string]string, error) {
	found, err := api.ConfigInspect(ctx, stack+outdatedConfig, client.ConfigInspectOptions{})
	labels := map[string]string{}
	if maps.Copy(labels, found.Config.Spec.Labels); errdefs.IsNotFound(err) {
		err = nil
	}
	return labels, err
}

// followImages applies the results of Pull and Build to the chosen services.
func (d *projectDeploy) followImages(ctx context.Context) error {
	api := d.cli.Client()
	labels, err := outdated(ctx, api, d.written.Name)
	d.built = map[string]string{}
	for name, s := range d.written.Services {
		if c := d.deployed[name].TaskTemplate.ContainerSpec; c != nil && labels[outdatedLabel+name] == c.Image && mayPull(s) {
			s.PullPolicy = types.PullPolicyAlways
			d.written.Services[name] = s
		}
		if s.Build != nil && !d.TakeOver { // a take-over keeps the images that run
			ref, err := compose.Pinned(ctx, api, d.imageName(s))
			if err != nil && !errdefs.IsPermissionDenied(err) { // Build fails for such a name
				return err
			}
			if d.wasRolledBack(ctx, name, ref) {
				fmt.Fprintf(d.cli.Err(), "Service %s keeps its image, since a rollback has undone its last build; --build deploys one\n", name)
				continue
			}
			d.built[name] = ref
		}
	}
	return err
}

// wasRolledBack reports whether a rollback has replaced a built image of a service by the one that it has now.
func (d *projectDeploy) wasRolledBack(ctx context.Context, name, built string) bool {
	deployed, running := d.deployed[name].Name, d.runningImage(name)
	if d.Build || built == "" || built == running {
		return false
	}
	history, _ := report.ListDeploys.For(d.written.Name).Do(ctx, meshapi.New(d.cli.Client())) // it is empty if the manager keeps none
	for i := 1; i < len(history); i++ {
		if history[i].Restores != 0 && history[i].Images[deployed] == running && history[i-1].Images[deployed] == built {
			return true
		}
	}
	return false
}
