// Package floating implements "meshctl address", which manages floating IPs.
package floating

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/features/floating/floatingapi"
)

const witnessUsage = "`IP` of a machine whose response shows that a node still has its network (default: the node's gateway)"

// Command returns "meshctl address".
func Command(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "address", Short: "Manage floating IPs, which move to another node when theirs fails", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.AddCommand(addressCreate(dockerCLI), addressList(dockerCLI), addressMove(dockerCLI),
		addressUpdate(dockerCLI), addressRemove(dockerCLI))
	for _, cmd := range root.Commands() {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	return root
}

func addressCreate(dockerCLI command.Cli) *cobra.Command {
	var spec floatingapi.CreateRequest
	cmd := &cobra.Command{
		Use: "create [OPTIONS] ADDRESS", Short: "Create a floating IP", Args: cli.ExactArgs(1),
		Long: "Create a floating IP, and wait until a node holds it. Published ports and host names answer on it.\n\n" +
			"Choose a free IPv4 or IPv6 address in a subnet of the nodes, outside of the range for DHCP. In a cloud, where an API call\n" +
			"moves an address, name a hook.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return change(cmd.Context(), dockerCLI, floatingapi.Create, args[0], spec)
		},
	}
	cmd.Flags().StringArrayVar(&spec.Constraints, "constraint", nil, "`Constraint` on the nodes that may hold it, as for a service")
	cmd.Flags().StringVar(&spec.Interface, "interface", "", "`Name` of the interface that gets it (default: the one in its subnet)")
	cmd.Flags().StringVar(&spec.Hook, "hook", "", "`Program` in /etc/meshd/hooks that directs the address to the node that runs it")
	hookTimeoutFlag(cmd, &spec.HookTimeout)
	cmd.Flags().StringVar(&spec.Witness, "witness", "", witnessUsage)
	return cmd
}

func hookTimeoutFlag(cmd *cobra.Command, into **time.Duration) {
	cmd.Flags().Func("hook-timeout", "`Duration` that the hook may take, up to 3m (30s for a new address)", func(text string) error {
		timeout, err := time.ParseDuration(text)
		*into = &timeout
		return err
	})
}

func addressList(dockerCLI command.Cli) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls [OPTIONS]", Aliases: []string{"list"}, Short: "List the floating IPs and their nodes", Args: cli.NoArgs,
		Long: "List the floating IPs. The manager asks the nodes, so this works without a quorum.\n\n" +
			"--format json also shows the settings of each address, and when and why it last moved.",
	}
	format := cmd.Flags().String("format", "table", terminal.FormatUsage)
	quiet := cmd.Flags().BoolP("quiet", "q", false, "Only print the addresses")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *quiet {
			*format = "{{.Address}}"
		}
		return list(cmd.Context(), dockerCLI, *format)
	}
	return cmd
}

func addressMove(dockerCLI command.Cli) *cobra.Command {
	var move floatingapi.MoveRequest
	cmd := &cobra.Command{
		Use: "move [OPTIONS] ADDRESS", Short: "Move a floating IP to another node", Args: cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return change(cmd.Context(), dockerCLI, floatingapi.Move, args[0], move)
		},
	}
	cmd.Flags().StringVar(&move.To, "to", "", "`Node` that gets the address (default: its first standby)")
	return cmd
}

func addressUpdate(dockerCLI command.Cli) *cobra.Command {
	var u floatingapi.UpdateRequest
	cmd := &cobra.Command{
		Use: "update [OPTIONS] ADDRESS", Short: "Change the settings of a floating IP", Args: cli.ExactArgs(1),
	}
	cmd.Flags().StringArrayVar(&u.AddConstraints, "constraint-add", nil,
		"Add a `constraint`; the address moves if its node does not satisfy it")
	cmd.Flags().StringArrayVar(&u.RemoveConstraints, "constraint-rm", nil, "Remove a `constraint`")
	witness := cmd.Flags().String("witness", "", witnessUsage)
	hookTimeoutFlag(cmd, &u.HookTimeout)
	cmd.MarkFlagsOneRequired("constraint-add", "constraint-rm", "hook-timeout", "witness")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("witness") {
			u.Witness = witness
		}
		return change(cmd.Context(), dockerCLI, floatingapi.Update, args[0], u)
	}
	return cmd
}

func addressRemove(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "rm ADDRESS [ADDRESS...]", Aliases: []string{"remove"}, Short: "Remove floating IPs", Args: cli.RequiresMinArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			for _, addr := range args {
				err = errors.Join(err, remove(cmd.Context(), dockerCLI, addr))
			}
			return err
		},
	}
}

// parse returns an address as a segment of a path. Any other text could name another route.
func parse(addr string) (string, error) {
	a, err := netip.ParseAddr(addr)
	if err != nil || a.Zone() != "" {
		return "", fmt.Errorf("%q is not an IP address such as 192.0.2.10, without a prefix length", addr)
	}
	return a.String(), nil
}

// change creates, updates or moves an address, and prints where it is then.
func change[In any](ctx context.Context, dockerCLI command.Cli, e endpoint.Endpoint[In, floatingapi.Address], addr string, in In) error {
	id, err := parse(addr)
	if err != nil {
		return err
	}
	a, err := e.For(id).Call(ctx, meshapi.New(dockerCLI.Client()), in)
	if err != nil {
		return err
	}
	if a.Problem != "" {
		fmt.Fprintf(dockerCLI.Err(), "WARNING: %s: %s\n", a.Address, terminal.Printable(a.Problem))
	}
	if a.Node != "" {
		_, err = fmt.Fprintf(dockerCLI.Out(), "%s is on %s.\n", a.Address, terminal.Printable(a.Node))
	}
	return err
}

// remove removes an address.
func remove(ctx context.Context, dockerCLI command.Cli, addr string) error {
	id, err := parse(addr)
	if err != nil {
		return err
	}
	result, err := floatingapi.Remove.For(id).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	for _, service := range result.Publishers {
		fmt.Fprintf(dockerCLI.Err(), "WARNING: service %s was published on %s, and no longer answers there\n", terminal.Printable(service), addr)
	}
	if len(result.Unconfirmed) > 0 {
		return fmt.Errorf("%s was removed from the swarm, but %s has not confirmed that, and may answer for it until it reaches a manager",
			addr, terminal.Printable(strings.Join(result.Unconfirmed, ", ")))
	}
	_, err = fmt.Fprintln(dockerCLI.Out(), addr)
	return err
}

type row struct {
	terminal.NoHeader
	Address, Node, State, Since, Standby, Problem string
	Reason, Constraints, Interface, Hook, Witness string
	HookTimeout                                   string
	Moves                                         uint64
}

// list prints all addresses.
func list(ctx context.Context, dockerCLI command.Cli, format string) error {
	all, err := floatingapi.List.Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	var rows []formatter.SubContext
	for _, a := range all {
		r := &row{
			Address: a.Address.String(), Node: a.Node, State: a.State, Standby: strings.Join(a.Standby, ","), Problem: a.Problem,
			Reason: a.Reason, Constraints: strings.Join(a.Constraints, ","), Interface: a.Interface, Hook: a.Hook, Moves: a.Moves,
		}
		if !a.Since.IsZero() {
			r.Since = units.HumanDuration(time.Since(a.Since)) + " ago"
		}
		if a.HookTimeout > 0 {
			r.HookTimeout = a.HookTimeout.String()
		}
		if a.Witness.IsValid() {
			r.Witness = a.Witness.String()
		}
		rows = append(rows, r)
	}
	header := formatter.SubHeaderContext{}
	const columns = "Address Node State Since Standby Problem Reason Constraints Interface Hook HookTimeout Witness Moves"
	for name := range strings.FieldsSeq(columns) {
		header[name] = strings.ToUpper(name)
	}
	return terminal.WriteRows(dockerCLI.Out(), format, "table {{.Address}}\t{{.Node}}\t{{.State}}\t{{.Standby}}\t{{.Problem}}", header, rows)
}
