// Package devices implements "meshctl device", which lets laptops, phones and servers reach services through WireGuard.
package devices

import (
	"cmp"
	"context"
	"crypto/ecdh"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"
	"rsc.io/qr"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/policy"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/devices/devicesapi"
)

// Command returns "meshctl device".
func Command(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "device", Short: "Let laptops, phones and servers reach services through WireGuard", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	ls := &cobra.Command{Use: "ls [OPTIONS]", Aliases: []string{"list"}, Short: "List the devices and their last handshakes", Args: cli.NoArgs}
	format := ls.Flags().String("format", "table", terminal.FormatUsage)
	ls.RunE = func(cmd *cobra.Command, _ []string) error { return list(cmd.Context(), dockerCLI, *format) }

	var renewal devicesapi.RenewDevice
	renew := &cobra.Command{
		Use: "renew [OPTIONS] NAME", Short: "Let a device work for longer, with the same file", Args: cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return renewDevice(cmd.Context(), dockerCLI, args[0], renewal)
		},
	}
	expiresFlag(renew, &renewal)

	root.AddCommand(deviceAdd(dockerCLI), ls, renew, &cobra.Command{
		Use: "rm NAME [NAME...]", Aliases: []string{"remove"}, Short: "Remove devices, and end their connections", Args: cli.RequiresMinArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			for _, name := range args {
				err = errors.Join(err, remove(cmd.Context(), dockerCLI, name))
			}
			return err
		},
	}, &cobra.Command{
		Use: "entry NODE|ADDRESS", Short: "Name the node or the floating IP that the endpoint of devices leads to", Args: cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			entry := devicesapi.DeviceEntry{Entry: args[0]}
			_, err := devicesapi.MoveEntry.Call(cmd.Context(), meshapi.New(dockerCLI.Client()), entry)
			return err
		},
	})
	for _, cmd := range root.Commands() {
		cmd.ValidArgsFunction, cmd.DisableFlagsInUseLine = cobra.NoFileCompletions, true
	}
	return root
}

func expiresFlag(cmd *cobra.Command, into *devicesapi.RenewDevice) {
	expires := cmd.Flags().String("expires", "90d", "Time until the device expires, unless your credential does so earlier")
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		into.Life, err = input.ParseLife(*expires)
		return err
	}
}

func deviceAdd(dockerCLI command.Cli) *cobra.Command {
	var req devicesapi.AddDevice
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
		req.Name = args[0]
		if f.Changed("public-key") && req.PublicKey == "" {
			return errors.New("--public-key is empty")
		}
		if *asCode && req.PublicKey != "" {
			return errors.New("a QR code needs the private key, so --qr cannot be used with --public-key")
		}
		return add(cmd.Context(), dockerCLI, req, *asCode)
	}
	return cmd
}

// mtu keeps the tunnel's packets at 1,360 bytes or less. WireGuard's default needs a path of 1,500 bytes, and many mobile networks and
// VPNs drop such packets without an ICMP error. TCP tells the other end of this limit, so it also holds for downloads.
const mtu = 1280

// add adds a device and prints its file, as text or as a QR code. Without a public key in req, it makes a pair.
func add(ctx context.Context, dockerCLI command.Cli, req devicesapi.AddDevice, asCode bool) error {
	keyLine := "# PrivateKey = the one that belongs to " + terminal.Printable(req.PublicKey)
	if req.PublicKey == "" {
		key, _ := ecdh.X25519().GenerateKey(nil) // the system's randomness cannot fail
		keyLine = "PrivateKey = " + base64.StdEncoding.EncodeToString(key.Bytes())
		req.PublicKey = base64.StdEncoding.EncodeToString(key.PublicKey().Bytes())
	}
	d, err := devicesapi.Add.Call(ctx, meshapi.New(dockerCLI.Client()), req)
	if err != nil {
		return err
	}
	terminal.MakePrintable(&d) // wg-quick would run a further line as root
	file := fmt.Sprintf("[Interface]\n%s\nAddress = %s/32\nDNS = %s\nMTU = %d\n\n[Peer]\nPublicKey = %s\nEndpoint = %s\nAllowedIPs = %s\n",
		keyLine, d.Address.WithZone(""), d.DNS.WithZone(""), mtu, d.GatewayKey, d.Endpoint, d.Range)
	file += "PersistentKeepalive = 25\n" // behind NAT, a late response or a call would be lost otherwise
	if err := write(dockerCLI.Out(), file, asCode); err != nil {
		return fmt.Errorf(`%w; run "meshctl device rm %s", and add it again`, err, d.Name)
	}
	for _, w := range d.Warnings {
		fmt.Fprintln(dockerCLI.Err(), "Warning:", w)
	}
	fmt.Fprintf(dockerCLI.Err(),
		"Device %s reaches SERVICE.%s.mesh.internal until %s. Turn its tunnel off then, since all its DNS queries use it.\n",
		d.Name, cmp.Or(slices.Concat(d.Stacks, d.Networks)...), d.Expires.Local().Format(time.DateTime))
	return nil
}

func write(w io.Writer, file string, asCode bool) error {
	if info, err := os.Stdout.Stat(); err == nil && info.Mode().IsRegular() {
		_ = os.Stdout.Chmod(0o600) // the shell has created it for all to read; not every file system has modes
	}
	if asCode {
		code, err := qr.Encode(file, qr.L)
		if err != nil {
			return err
		}
		file = draw(code)
	}
	_, err := io.WriteString(w, file)
	return err
}

// draw puts two rows of a code into each line, in black on white whatever the colours of the terminal are.
func draw(code *qr.Code) string {
	const margin = 4
	blocks := map[[2]bool]rune{{false, false}: ' ', {true, false}: '▀', {false, true}: '▄', {true, true}: '█'}
	var b strings.Builder
	for y := -margin; y < code.Size+margin; y += 2 {
		b.WriteString("\x1b[30;107m")
		for x := -margin; x < code.Size+margin; x++ {
			b.WriteRune(blocks[[2]bool{code.Black(x, y), code.Black(x, y+1)}])
		}
		b.WriteString("\x1b[0m\n")
	}
	return b.String()
}

// renewDevice gives a device a new time of expiry.
func renewDevice(ctx context.Context, dockerCLI command.Cli, name string, req devicesapi.RenewDevice) error {
	d, err := devicesapi.Renew.For(url.PathEscape(name)).Call(ctx, meshapi.New(dockerCLI.Client()), req)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(dockerCLI.Out(), "Device %s works until %s.\n", name, d.Expires.Local().Format(time.DateTime))
	return err
}

// remove removes a device, and waits until that is in force.
func remove(ctx context.Context, dockerCLI command.Cli, name string) error {
	began := time.Now()
	if _, err := devicesapi.Remove.For(url.PathEscape(name)).Do(ctx, meshapi.New(dockerCLI.Client())); err != nil {
		return err
	}
	return AwaitRemoval(ctx, dockerCLI, began, name)
}

// AwaitRemoval waits until no node admits the devices that a command has removed.
func AwaitRemoval(ctx context.Context, dockerCLI command.Cli, began time.Time, names ...string) error {
	var doubts strings.Builder
	w := policy.Waiter{Daemon: dockerCLI.Client(), Timeout: policy.DefaultTimeout, Out: dockerCLI.Out(), Err: &doubts}
	for _, name := range names {
		if err := w.AfterChange(ctx, began, []string{"device/" + strings.ToLower(name)}); err != nil {
			return err
		}
		if doubts.Len() > 0 {
			fmt.Fprintf(dockerCLI.Err(), "%sRemoved device %s, but not all nodes have confirmed that.\n", &doubts, terminal.Printable(name))
			doubts.Reset()
			continue
		}
		fmt.Fprintf(w.Out, "Removed device %s. That is in force.\n", terminal.Printable(name))
	}
	return nil
}

// list prints the devices.
func list(ctx context.Context, dockerCLI command.Cli, format string) error {
	all, err := devicesapi.List.Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	if !terminal.ExactFormat(format) {
		terminal.MakePrintable(&all)
	}
	var rows []formatter.SubContext
	for _, d := range all {
		rows = append(rows, &row{Device: d})
	}
	const table = "table {{.Name}}\t{{.Address}}\t{{.Reaches}}\t{{.User}}\t{{.Node}}\t{{.Seen}}\t{{.Left}}"
	return terminal.WriteRows(dockerCLI.Out(), format, table, formatter.SubHeaderContext{
		"Name": "NAME", "Address": "ADDRESS", "Reaches": "REACHES", "User": "USER", "Node": "ENTRY", "Seen": "LAST HANDSHAKE", "Left": "EXPIRES",
	}, rows)
}

type row struct {
	terminal.NoHeader
	devicesapi.Device
}

// Reaches lists the stacks and networks.
func (r *row) Reaches() string {
	all := slices.Clone(r.Stacks)
	for _, name := range r.Networks {
		all = append(all, "network "+name)
	}
	if r.Inbound {
		return strings.Join(all, ", ") + " (inbound)"
	}
	return strings.Join(all, ", ")
}

// Seen returns the age of the last handshake with the present entry.
func (r *row) Seen() string {
	switch {
	case r.NodeID == "":
		return "unknown"
	case r.Handshake.IsZero():
		return "none"
	}
	return units.HumanDuration(time.Since(r.Handshake)) + " ago"
}

// Left returns the time until the device expires.
func (r *row) Left() string {
	if left := time.Until(r.Expires); left > 0 {
		return "in " + strings.ToLower(units.HumanDuration(left))
	}
	return "expired"
}
