package main

import (
	"errors"
	"net/netip"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/devices"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/users"
	"github.com/meshd/meshd/meshd/report"
)

func deviceCommand(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "device", Short: "Let laptops, phones and servers reach services through WireGuard", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	ls := &cobra.Command{Use: "ls [OPTIONS]", Aliases: []string{"list"}, Short: "List the devices and their last handshakes", Args: cli.NoArgs}
	format := ls.Flags().String("format", "table", formatUsage)
	ls.RunE = func(cmd *cobra.Command, _ []string) error { return devices.List(cmd.Context(), dockerCLI, *format) }

	var renewal report.RenewDevice
	renew := &cobra.Command{
		Use: "renew [OPTIONS] NAME", Short: "Let a device work for longer, with the same file", Args: cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return devices.Renew(cmd.Context(), dockerCLI, args[0], renewal)
		},
	}
	expiresFlag(renew, &renewal)

	root.AddCommand(deviceAdd(dockerCLI), ls, renew, &cobra.Command{
		Use: "rm NAME [NAME...]", Aliases: []string{"remove"}, Short: "Remove devices, and end their connections", Args: cli.RequiresMinArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			for _, name := range args {
				err = errors.Join(err, devices.Remove(cmd.Context(), dockerCLI, name))
			}
			return err
		},
	}, &cobra.Command{
		Use: "entry NODE|ADDRESS", Short: "Name the node or the floating IP that the endpoint of devices leads to", Args: cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			entry := report.DeviceEntry{Entry: args[0]}
			return meshapi.New(dockerCLI.Client()).Post(cmd.Context(), report.DeviceEntryPath, entry, nil)
		},
	})
	for _, cmd := range root.Commands() {
		cmd.ValidArgsFunction, cmd.DisableFlagsInUseLine = cobra.NoFileCompletions, true
	}
	return root
}

func expiresFlag(cmd *cobra.Command, into *report.RenewDevice) {
	expires := cmd.Flags().String("expires", "90d", "Time until the device expires, unless your credential does so earlier")
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		into.Life, err = users.ParseLife(*expires)
		return err
	}
}

func deviceAdd(dockerCLI command.Cli) *cobra.Command {
	var req report.AddDevice
	cmd := &cobra.Command{
		Use: "add [OPTIONS] NAME", Short: "Add a device, and print the file for its WireGuard client", Args: cli.ExactArgs(1),
		Long: "Add a device, and print the file for its WireGuard client. Its private key is made here, and is only in that file.\n" +
			"The device reaches SERVICE.STACK.mesh.internal. The first one, which an admin adds, opens a UDP port on one node.",
	}
	f := cmd.Flags()
	f.StringArrayVar(&req.Stacks, "stack", nil, "A `stack` whose services it reaches")
	f.StringArrayVar(&req.Networks, "network", nil, "Overlay `network` on which it reaches everything")
	f.BoolVar(&req.Inbound, "inbound", false, "Let those services call it as NAME.device")
	f.StringVar(&req.Endpoint, "endpoint", "", "`HOST[:PORT]` at which it reaches the cluster (default: that of the first device)")
	f.StringVar(&req.Entry, "entry", "", "The `node` or floating IP that the endpoint leads to, if there is NAT between them")
	f.TextVar(&req.Range, "range", netip.Prefix{}, "The /18 `range` that all devices route to the cluster (default: a random one)")
	f.StringVar(&req.PublicKey, "public-key", "", "Use this `key`, and leave the private one out of the file")
	asCode := f.Bool("qr", false, "Print the file as a QR code for a phone")
	expiresFlag(cmd, &req.RenewDevice)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if req.Name = args[0]; f.Changed("public-key") && req.PublicKey == "" {
			return errors.New("--public-key is empty")
		}
		if *asCode && req.PublicKey != "" {
			return errors.New("a QR code needs the private key, so --qr cannot be used with --public-key")
		}
		return devices.Add(cmd.Context(), dockerCLI, req, *asCode)
	}
	return cmd
}
