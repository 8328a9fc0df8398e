package access

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/opts"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
)

// grantCommand returns the command.
func grantCommand(dockerCLI command.Cli) *cobra.Command {
	var req accessapi.ChangeGrants
	var memory opts.MemBytes
	cmd := &cobra.Command{
		Use: "grant [OPTIONS] [STACK]", Short: "Grant a stack host names, ports and more, or list the grants", Args: cli.RequiresMaxArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		Long: `Let the deployers of a stack use something beyond it, or limit its size. Without options, list the grants.

Grants outlast "stack rm". Taking one back does not change the services that use it.`,
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&req.Hosts, "host", nil, "Host `name` for routes, such as shop.example.com or '*.example.com'")
	flags.StringSliceVar(&req.Ports, "port", nil,
		"Published `port`, such as 8080 or 5000-5010/udp, or auto for those that meshd chooses; with 127.0.0.1: before it, only on loopback")
	flags.StringSliceVar(&req.Networks, "network", nil, "Shared `network`")
	flags.StringArrayVar(&req.Paths, "path", nil, "Exact `path` of the nodes for bind mounts; append :ro to allow only reading")
	flags.StringSliceVar(&req.Images, "image", nil, "Private or local `repository`, or a prefix such as 'registry.example.com/shop/*'; '*' also allows local base images in builds")
	replicas := flags.Int64("max-replicas", 0, "Limit for the replicas of all services together (0 for none)")
	flags.Var(&memory, "max-memory", "Limit for the memory of all replicas together (0 for none)")
	flags.BoolVar(&req.Remove, "rm", false, "Take the given grants back")
	format := flags.String("format", "table", `Format of the list: "table", "json" or a Go template`)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if flags.Changed("max-replicas") {
			req.MaxReplicas = replicas
		}
		if flags.Changed("max-memory") {
			req.MaxMemory = new(memory.Value())
		}
		api, all := meshapi.New(dockerCLI.Client()), make([]accessapi.Grants, 1)
		var err error
		switch changes := len(slices.Concat(req.Hosts, req.Ports, req.Networks, req.Paths, req.Images)) > 0 || req.MaxReplicas != nil || req.MaxMemory != nil; {
		case changes && len(args) == 1:
			req.Stack = args[0]
			all[0], err = accessapi.Grant.Call(cmd.Context(), api, req)
		case changes || slices.ContainsFunc([]string{"rm", "host", "port", "network", "image"}, flags.Changed):
			return errors.New("name a stack and a grant, as in: meshctl access grant shop --host shop.example.com")
		default:
			all, err = accessapi.ListGrants.Do(cmd.Context(), api)
		}
		if err != nil {
			return err
		}
		return write(dockerCLI, *format, slices.DeleteFunc(all, func(g accessapi.Grants) bool { return len(args) == 1 && g.Stack != args[0] }))
	}
	return cmd
}

type grantRow struct {
	terminal.NoHeader
	Stack, Hosts, Ports, Networks, Paths, Images, MaxReplicas, MaxMemory string
}

func write(dockerCLI command.Cli, format string, all []accessapi.Grants) error {
	var rows []formatter.SubContext
	for _, g := range all {
		terminal.MakePrintable(&g)
		for _, text := range g.Warnings {
			fmt.Fprintln(dockerCLI.Err(), "WARNING:", text)
		}
		r := &grantRow{
			Stack: g.Stack, Hosts: strings.Join(g.Hosts, ","), Ports: strings.Join(g.Ports, ","), Networks: strings.Join(g.Networks, ","),
			Paths: strings.Join(g.Paths, ","), Images: strings.Join(g.Images, ","),
		}
		if n := g.MaxReplicas; n != nil && *n > 0 {
			r.MaxReplicas = fmt.Sprint(*n)
		}
		if n := g.MaxMemory; n != nil && *n > 0 {
			r.MaxMemory = units.BytesSize(float64(*n))
		}
		rows = append(rows, r)
	}
	header := formatter.SubHeaderContext{
		"Stack": "STACK", "Hosts": "HOSTS", "Ports": "PORTS", "Networks": "NETWORKS", "Paths": "PATHS", "Images": "IMAGES",
		"MaxReplicas": "MAX REPLICAS", "MaxMemory": "MAX MEMORY",
	}
	const table = "table {{.Stack}}\t{{.Hosts}}\t{{.Ports}}\t{{.Networks}}\t{{.Paths}}\t{{.Images}}\t{{.MaxReplicas}}\t{{.MaxMemory}}"
	return terminal.WriteRows(dockerCLI.Out(), format, table, header, rows)
}
