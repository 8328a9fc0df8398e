package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/importer"
	"github.com/meshd/meshd/meshd/observe"
)

// importOptions contains the flags of import.
type importOptions struct {
	from                        string
	selection                   importer.Selection
	dryRun, yes, revert, finish bool
	registryAuth                bool
	timeout                     time.Duration
}

func importCommand(dockerCLI command.Cli) *cobra.Command {
	var o importOptions
	cmd := &cobra.Command{
		Use: "import [OPTIONS]", Short: "Move services from a Docker swarm on the same machines to this one", Args: cli.NoArgs,
		Long: "Move services from a Docker swarm on the same machines to this one, with their networks, secrets, configs and node labels.\n" +
			"Run it on a machine that is a manager of both. It shows what moves and how, and asks before it begins.\n\n" +
			"Services start here beside the old ones. Published ports lead to the new tasks as soon as these are ready, and no request is\n" +
			"lost. Services that write to a volume stop first, and start where the volume is. The Docker swarm keeps everything until\n" +
			"--finish, and --revert goes back until then.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			from, err := client.New(client.WithHost(o.from))
			if err != nil {
				return fmt.Errorf("--from: %w", err)
			}
			defer from.Close() //nolint:errcheck // all answers are complete
			return runImport(cmd.Context(), dockerCLI, from, o)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	flags := cmd.Flags()
	flags.StringVar(&o.from, "from", "unix:///var/run/docker.sock", "`Address` of the Docker Engine that is a manager of the old swarm")
	flags.StringArrayVar(&o.selection.Only, "only", nil, "Move only this `stack` or service; may be repeated")
	flags.BoolVar(&o.selection.Apart, "apart", false, "Move services also without others that share a network or volume with them")
	flags.BoolVar(&o.dryRun, "dry-run", false, "Only show the plan")
	flags.BoolVarP(&o.yes, "yes", "y", false, "Do not ask for a confirmation")
	flags.BoolVar(&o.revert, "revert", false, "Go back: let the old swarm serve again, and remove the services here")
	flags.BoolVar(&o.finish, "finish", false, "Remove services from the old swarm that have moved")
	flags.BoolVar(&o.registryAuth, "with-registry-auth", false, "Give the nodes your credentials for the registries of the images")
	flags.DurationVar(&o.timeout, "timeout", 5*time.Minute, "How long a service may take to start; afterwards it goes back")
	cmd.MarkFlagsMutuallyExclusive("revert", "finish")
	return cmd
}

// handOverCommand returns the command that reads secrets inside the old swarm; see importer.HandOver.
func handOverCommand() *cobra.Command {
	return &cobra.Command{
		Use: importer.HandOverCommand + " [KEY]", Short: "Encrypt the secrets of this container for an import", Args: cli.RequiresMaxArgs(1), Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return importer.HandOver(cmd.OutOrStdout(), args[0])
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM)
			defer stop()
			<-ctx.Done()
			return nil
		},
	}
}

func runImport(ctx context.Context, dockerCLI command.Cli, from client.APIClient, o importOptions) error {
	to := dockerCLI.Client()
	if err := importer.CheckDifferent(ctx, from, to); err != nil {
		return err
	}
	old, err := importer.Read(ctx, from)
	if err != nil {
		return fmt.Errorf("read the Docker swarm: %w", err)
	}
	target, err := importer.Read(ctx, to)
	if err != nil {
		return err
	}
	out := dockerCLI.Out()
	m := importer.Mover{From: from, To: to, Timeout: o.timeout, LaggingNodes: laggingNodes(to), AdoptVolumes: adoptVolumes(to), Logf: func(format string, args ...any) {
		fmt.Fprintln(out, printable(fmt.Sprintf(format, args...)))
	}}
	if o.registryAuth {
		m.RegistryAuth = func(image string) (string, error) {
			return command.RetrieveAuthTokenFromImage(dockerCLI.ConfigFile(), image)
		}
	}
	if o.revert || o.finish {
		return endImport(ctx, dockerCLI, m, old, target, o)
	}
	plan, err := importer.NewPlan(old, target, o.selection)
	if err != nil {
		return err
	}
	if err := showPlan(out, plan); err != nil {
		return err
	}
	showMissingCredentials(out, plan, m.RegistryAuth)
	if o.dryRun {
		return nil
	}
	if !plan.Changes() {
		fmt.Fprintln(out, "\nNothing to move.")
		return nil
	}
	if err := o.ask(dockerCLI); err != nil {
		return err
	}
	if err := m.Move(ctx, plan); err != nil {
		return err
	}
	fmt.Fprintln(out, "\nThe old services still stand. \"meshctl import --revert\" goes back to them, \"meshctl import --finish\" removes them.")
	return nil
}

// laggingNodes returns a function that lists the nodes which have not applied all changes of the cluster.
func laggingNodes(api client.APIClient) func(context.Context) ([]string, error) {
	return func(ctx context.Context) ([]string, error) {
		var all observe.Reports
		if err := newMeshClient(api).get(ctx, "/mesh/net/checks", nil, &all); err != nil {
			return nil, err
		}
		var nodes []string
		for _, r := range all.Reports {
			for _, d := range r.Differences {
				switch d.Kind {
				case observe.KindRevision:
					nodes = append(nodes, d.What+" on "+r.Hostname)
				case observe.KindAcknowledgement:
					nodes = append(nodes, d.What)
				}
			}
		}
		slices.Sort(nodes)
		return slices.Compact(nodes), nil
	}
}

func (o importOptions) ask(dockerCLI command.Cli) error {
	if o.yes {
		return nil
	}
	return confirm(dockerCLI)
}

// endImport carries out --revert or --finish.
func endImport(ctx context.Context, dockerCLI command.Cli, m importer.Mover, old, target importer.Swarm, o importOptions) error {
	services, err := importer.MovedServices(old, target, o.selection)
	if err != nil {
		return err
	}
	if len(services) == 0 {
		return errors.New("no service is on both sides")
	}
	what, do := "Remove from the old swarm", m.Finish
	if o.revert {
		what, do = "Let the old swarm run again, and remove here", m.Revert
	}
	fmt.Fprintf(dockerCLI.Out(), "%s: %s\n", what, printable(importer.Names(services)))
	if o.dryRun {
		return nil
	}
	if err := o.ask(dockerCLI); err != nil {
		return err
	}
	if err := do(ctx, services); err != nil {
		return err
	}
	if o.finish && len(services) == len(old.Services) {
		fmt.Fprintf(dockerCLI.Out(), "\nThe old swarm has no service any more. To end it, run on each machine: docker -H %s swarm leave --force; meshctl setup\n", o.from)
	}
	return nil
}

// showPlan prints what moves, what differs and what cannot move.
func showPlan(out io.Writer, p importer.Plan) error {
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	row := func(columns ...string) {
		for i := range columns {
			columns[i] = printable(columns[i])
		}
		fmt.Fprintln(w, strings.Join(columns, "\t"))
	}
	row("STACK", "SERVICE", "MOVES", "NOTES")
	for _, s := range p.Services {
		row(cmp.Or(s.Stack(), "-"), s.Name(), s.Strategy.String(), strings.Join(s.Notes, "; "))
	}
	if err := w.Flush(); err != nil { // the tables have columns of their own
		return err
	}
	fmt.Fprintln(w)
	row("ALSO", "NAME", "", "NOTES")
	for _, o := range p.Objects {
		state := "is here"
		switch {
		case o.Changes && o.Kind == "node":
			state = "changes"
		case o.Changes:
			state = "is created"
		}
		row(o.Kind, o.Name, state, strings.Join(o.Notes, "; "))
	}
	return w.Flush()
}
