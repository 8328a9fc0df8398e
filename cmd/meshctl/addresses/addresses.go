// Package addresses implements "meshctl address".
package addresses

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// pathOf returns the path of an address in the API. Any other text could name another route.
func pathOf(addr string) (string, error) {
	a, err := netip.ParseAddr(addr)
	if err != nil || a.Zone() != "" {
		return "", fmt.Errorf("%q is not an IP address such as 192.0.2.10, without a prefix length", addr)
	}
	return report.AddressesPath + "/" + a.String(), nil
}

// Change creates, updates or moves an address, and prints where it is then.
func Change(ctx context.Context, dockerCLI command.Cli, action, addr string, body any) error {
	path, err := pathOf(addr)
	if err != nil {
		return err
	}
	var a report.Address
	if err := meshapi.New(dockerCLI.Client()).Post(ctx, path+"/"+action, body, &a); err != nil {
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

// Remove removes an address.
func Remove(ctx context.Context, dockerCLI command.Cli, addr string) error {
	path, err := pathOf(addr)
	if err != nil {
		return err
	}
	body, err := meshapi.New(dockerCLI.Client()).Do(ctx, http.MethodDelete, path, nil)
	if err != nil {
		return err
	}
	var result report.AddressRemoval
	if err := json.Unmarshal(body, &result); err != nil {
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

// List prints all addresses.
func List(ctx context.Context, dockerCLI command.Cli, format string) error {
	var all []report.Address
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.AddressesPath, nil, &all); err != nil {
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
	for name := range strings.FieldsSeq("Address Node State Since Standby Problem Reason Constraints Interface Hook HookTimeout Witness Moves") {
		header[name] = strings.ToUpper(name)
	}
	return terminal.WriteRows(dockerCLI.Out(), format, "table {{.Address}}\t{{.Node}}\t{{.State}}\t{{.Standby}}\t{{.Problem}}", header, rows)
}
