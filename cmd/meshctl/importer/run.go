package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/report"
)

// Options contains the flags of import.
type Options struct {
	From                        string
	Selection                   Selection
	DryRun, Yes, Revert, Finish bool
	RegistryAuth, IgnoreRules   bool
	Timeout                     time.Duration
}

// Run shows what moves, asks for a confirmation, and carries it out.
func Run(ctx context.Context, dockerCLI command.Cli, from client.APIClient, o Options) error {
	to := dockerCLI.Client()
	if err := CheckDifferent(ctx, from, to); err != nil {
		return err
	}
	old, err := Read(ctx, from)
	if err != nil {
		return fmt.Errorf("read the Docker swarm: %w", err)
	}
	target, err := Read(ctx, to)
	if err != nil {
		return err
	}
	out := dockerCLI.Out()
	m := Mover{From: from, To: to, Timeout: o.Timeout, LaggingNodes: laggingNodes(to), AdoptVolumes: adoptVolumes(to), Logf: func(format string, args ...any) {
		fmt.Fprintln(out, terminal.Printable(fmt.Sprintf(format, args...)))
	}}
	if o.RegistryAuth {
		m.RegistryAuth = func(image string) (string, error) {
			return command.RetrieveAuthTokenFromImage(dockerCLI.ConfigFile(), image)
		}
	}
	if o.Revert || o.Finish {
		return endImport(ctx, dockerCLI, m, old, target, o)
	}
	plan, err := NewPlan(old, target, o.Selection)
	if err != nil {
		return err
	}
	if err := showPlan(out, plan); err != nil {
		return err
	}
	showMissingCredentials(out, plan, m.RegistryAuth)
	if err := o.checkRules(ctx, dockerCLI, plan); err != nil {
		return err
	}
	if o.DryRun {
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

// checkRules returns an error if firewall rules would change their effect on the ports of the services that move.
func (o Options) checkRules(ctx context.Context, dockerCLI command.Cli, p Plan) error {
	var check meshapi.RuleCheck
	if o.IgnoreRules {
		check.Warnings = dockerCLI.Err()
	}
	for _, s := range p.Services {
		ports := slices.Clone(s.Old.Endpoint.Ports)
		for i, port := range ports {
			if port.PublishMode != swarm.PortConfigPublishModeHost { // Docker's routing mesh changes the port only after the chain
				ports[i].TargetPort = port.PublishedPort
			}
		}
		if spec := s.Spec; s.moves() {
			spec.EndpointSpec = &swarm.EndpointSpec{Ports: ports}
			check.Services = append(check.Services, spec)
		}
	}
	return meshapi.New(dockerCLI.Client()).CheckRules(ctx, check)
}

// laggingNodes returns a function that lists the nodes which have not applied all changes of the cluster.
func laggingNodes(api client.APIClient) func(context.Context) ([]string, error) {
	return func(ctx context.Context) ([]string, error) {
		all, err := report.CheckNodes.Do(ctx, meshapi.New(api))
		if err != nil {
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

func (o Options) ask(dockerCLI command.Cli) error {
	if o.Yes {
		return nil
	}
	return terminal.Confirm(dockerCLI)
}

// endImport carries out --revert or --finish.
func endImport(ctx context.Context, dockerCLI command.Cli, m Mover, old, target Swarm, o Options) error {
	services, err := MovedServices(old, target, o.Selection)
	if err != nil {
		return err
	}
	if len(services) == 0 {
		return errors.New("no service is on both sides")
	}
	what, do := "Remove from the old swarm", m.Finish
	if o.Revert {
		what, do = "Let the old swarm run again, and remove here", m.Revert
	}
	fmt.Fprintf(dockerCLI.Out(), "%s: %s\n", what, terminal.Printable(Names(services)))
	if o.DryRun {
		return nil
	}
	if err := o.ask(dockerCLI); err != nil {
		return err
	}
	if err := do(ctx, services); err != nil {
		return err
	}
	if o.Finish && len(services) == len(old.Services) {
		fmt.Fprintf(dockerCLI.Out(), "\nThe old swarm has no service any more. To erase it, with its secrets and configs, "+
			"run on each machine: docker -H %s swarm leave --force; meshctl setup\n", o.From)
	}
	return nil
}

// showPlan prints what moves, what differs and what cannot move.
func showPlan(out io.Writer, p Plan) error {
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	row := func(columns ...string) {
		for i := range columns {
			columns[i] = terminal.Printable(columns[i])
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

// adoptVolumes returns a function that tells the cluster which node has the data of each slot of a service.
func adoptVolumes(to meshapi.Dialer) func(context.Context, swarm.ServiceSpec, map[int]string) error {
	return func(ctx context.Context, spec swarm.ServiceSpec, nodes map[int]string) error {
		_, err := volumesapi.Adopt.Call(ctx, meshapi.New(to), volumesapi.VolumeAdoption{Spec: spec, Nodes: nodes})
		return err
	}
}
