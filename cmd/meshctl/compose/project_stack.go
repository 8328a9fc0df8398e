package compose

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/command"
	dockertypes "github.com/docker/cli/cli/compose/types"
	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// Stack is a translated project in the form that "stack deploy" takes.
type Stack struct {
	config *stackConfig
	build  *stackBuild
}

// StackOptions selects the services and the builds of a Stack.
type StackOptions struct {
	// Build lists those of Services whose images are built.
	Services, Build []string
	// Existing has the images that need no build, by name.
	Existing                map[string]string
	InPlace, NoBuild, Quiet bool
}

// Stack converts the result of a translation. The caller closes it.
func (o *Options) Stack(cli command.Cli, p *types.Project, result translate.Result, with StackOptions) (*Stack, error) {
	s := &Stack{config: o.source.newStackConfig()}
	p, err := s.config.fillProject(p, result, with.Services)
	if err == nil {
		s.build, err = s.config.planProjectBuilds(cli, p, with)
	}
	if err == nil {
		err = s.config.pruneForSwarm()
	}
	if err != nil {
		s.Close()
		return nil, o.Locate(err)
	}
	if with.InPlace {
		s.config.boundOnHost = nil // the node passes these addresses on to its engine
	}
	return s, nil
}

// Locate adds their files and lines to errors that begin with the path of a key.
func (o *Options) Locate(err error) error { return o.source.addLocations(err) }

// Close releases the files of the stack.
func (s *Stack) Close() { _ = s.config.close() } // they are in memory

// Image returns the image of a service.
func (s *Stack) Image(service string) string {
	image, _ := mapAt(s.config.config, "services", service)["image"].(string)
	return image
}

// Pin replaces the images that are in the result of a Build.
func (s *Stack) Pin(refs map[string]string) { s.config.pinImages(refs) }

// PrintNotes says how keys differ from Compose.
func (s *Stack) PrintNotes(w io.Writer) { s.config.printNotes(w) }

// Build checks the stack, builds its images, and returns them with their digests. A dry run only names them. Like Load and Apply, it uses
// the stack up.
func (s *Stack) Build(ctx context.Context, dryRun, prune bool) (map[string]string, error) {
	if dryRun {
		for _, one := range s.build.builds {
			fmt.Fprintln(s.build.cli.Out(), "build image", terminal.Printable(one.name))
		}
		s.build.builds = nil
	}
	if len(s.build.builds) > 0 {
		text, err := s.checked()
		if err == nil {
			err = s.build.checkGrants(ctx, text, prune)
		}
		if err != nil {
			return nil, err
		}
	}
	_, err := s.build.run(ctx, nil)
	return s.build.refs, err
}

// Load returns the stack as Docker's command would load it.
func (s *Stack) Load() (*dockertypes.Config, error) {
	text, err := s.checked()
	if err != nil {
		return nil, err
	}
	return s.config.source.reload(text)
}

// checked returns the text of the stack, if it is valid.
func (s *Stack) checked() ([]byte, error) {
	text, err := s.config.yaml(true)
	return text, s.config.source.addLocation(cmp.Or(err, s.config.source.check(text)))
}

// Complete adds what the result of Load cannot express to the spec of a service.
func (s *Stack) Complete(service string, spec *swarm.ServiceSpec) {
	s.config.additions.services[service](spec)
}

// Apply returns Docker's "stack deploy" for this stack. unsent is report.DraftRequest.Unsent.
func (s *Stack) Apply(cli command.Cli, unsent []string) *cobra.Command {
	there := &stackCLI{CLI: dockercmd.CLI{Cli: cli}, unsent: unsent}
	cmd := dockercmd.Find(dockercmd.Find(dockercmd.All(there), "stack").Commands(), "deploy")
	docker := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := there.apply(cmd, s.config, &stackBuild{}, func() error { return docker(cmd, args) })
		if err != nil && strings.Contains(err.Error(), "with --prune") { // the manager's advice is for "stack deploy"
			return locatedError{err, strings.ReplaceAll(err.Error(), "with --prune", "with --remove-orphans")}
		}
		return err
	}
	return cmd
}
