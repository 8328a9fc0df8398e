// Package devices does the work of "meshctl device".
package devices

import (
	"cmp"
	"context"
	"crypto/ecdh"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"rsc.io/qr"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/policies"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// mtu keeps the tunnel's packets at 1,360 bytes or less. WireGuard's default needs a path of 1,500 bytes, and many mobile networks and
// VPNs drop such packets without an ICMP error. TCP tells the other end of this limit, so it also holds for downloads.
const mtu = 1280

// Add adds a device and prints its file, as text or as a QR code. Without a public key in req, it makes a pair.
func Add(ctx context.Context, dockerCLI command.Cli, req report.AddDevice, asCode bool) error {
	keyLine := "# PrivateKey = the one that belongs to " + terminal.Printable(req.PublicKey)
	if req.PublicKey == "" {
		key, _ := ecdh.X25519().GenerateKey(nil) // the system's randomness cannot fail
		keyLine = "PrivateKey = " + base64.StdEncoding.EncodeToString(key.Bytes())
		req.PublicKey = base64.StdEncoding.EncodeToString(key.PublicKey().Bytes())
	}
	var d report.AddedDevice
	if err := meshapi.New(dockerCLI.Client()).Post(ctx, report.DevicesPath, req, &d); err != nil {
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

func pathOf(name string) string { return report.DevicesPath + "/" + url.PathEscape(name) }

// Renew gives a device a new time of expiry.
func Renew(ctx context.Context, dockerCLI command.Cli, name string, req report.RenewDevice) error {
	var d report.Device
	if err := meshapi.New(dockerCLI.Client()).Post(ctx, pathOf(name)+"/renew", req, &d); err != nil {
		return err
	}
	_, err := fmt.Fprintf(dockerCLI.Out(), "Device %s works until %s.\n", name, d.Expires.Local().Format(time.DateTime))
	return err
}

// Remove removes a device, and waits until that is in force.
func Remove(ctx context.Context, dockerCLI command.Cli, name string) error {
	began := time.Now()
	if _, err := meshapi.New(dockerCLI.Client()).Do(ctx, http.MethodDelete, pathOf(name), nil); err != nil {
		return err
	}
	return AwaitRemoval(ctx, dockerCLI, began, name)
}

// AwaitRemoval waits until no node admits the devices that a command has removed.
func AwaitRemoval(ctx context.Context, dockerCLI command.Cli, began time.Time, names ...string) error {
	var doubts strings.Builder
	w := policies.Waiter{Daemon: dockerCLI.Client(), Timeout: policies.DefaultTimeout, Out: dockerCLI.Out(), Err: &doubts}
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

// List prints the devices.
func List(ctx context.Context, dockerCLI command.Cli, format string) error {
	var all []report.Device
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.DevicesPath, nil, &all); err != nil {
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
	report.Device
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
