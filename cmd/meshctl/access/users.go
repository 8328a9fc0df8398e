// Package access implements "meshctl access". It manages the credentials of the remote API, single sign-on and the grants of stacks, and it
// logs users in.
package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"

	"github.com/meshd/meshd/cmd/meshctl/devices"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/report"
)

const expiryLayout = "2006-01-02 15:04 UTC"

// add creates a credential, and writes its files to a directory.
func add(ctx context.Context, dockerCLI command.Cli, req accessapi.AddCredential, dir string) error {
	issued, err := obtain(dir, false, func(csr string) (report.Issued, error) {
		req.CSR = csr
		return accessapi.Add.Call(ctx, meshapi.New(dockerCLI.Client()), req)
	})
	if err != nil {
		return err
	}
	terminal.MakePrintable(&issued)
	for _, text := range issued.Warnings {
		fmt.Fprintln(dockerCLI.Err(), "WARNING:", text)
	}
	r := rowOf(issued.Credential)
	fmt.Fprintf(dockerCLI.Out(), "Added %s as %s of %s, until %s.\n", r.Name, r.Role, r.Stacks, r.Expires)
	return printUsage(dockerCLI.Out(), dir, issued.Hosts)
}

// remove removes the credentials with a name or an ID.
func remove(ctx context.Context, dockerCLI command.Cli, name string) error {
	began := time.Now()
	out, err := accessapi.Remove.Query(url.Values{"name": {name}}).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	if out.Login {
		fmt.Fprintln(dockerCLI.Err(), "WARNING: this user can log in again while the identity provider or the dashboard allows it.")
	}
	for _, manager := range out.Silent {
		fmt.Fprintf(dockerCLI.Err(), "WARNING: manager %s did not confirm the removal. Until it has caught up, it refuses all credentials, "+
			"but a dashboard there still accepts the passwords in its file.\n", terminal.Printable(manager))
	}
	_, err = fmt.Fprintf(dockerCLI.Out(), "Removed %s (%s).\n", name, phrase.Count(len(out.IDs), "credential"))
	terminal.MakePrintable(&out.Passed)
	for _, d := range out.Passed {
		verb := "expires"
		if d.Expires.Before(time.Now()) {
			verb = "expired"
		}
		fmt.Fprintf(dockerCLI.Out(), "Device %s passed to credential %s of %s. It %s on %s.\n",
			d.Name, d.Credential, d.User, verb, d.Expires.UTC().Format(expiryLayout))
	}
	if len(out.Passed) > 0 {
		fmt.Fprintln(dockerCLI.Err(), `If the removed credential was stolen, also remove the devices that passed: "meshctl device rm NAME".`)
	}
	return errors.Join(err, devices.AwaitRemoval(ctx, dockerCLI, began, out.Devices...))
}

// list prints all credentials.
func list(ctx context.Context, dockerCLI command.Cli, format string) error {
	all, err := accessapi.List.Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	return printRows(dockerCLI, format, all...)
}

// showSelf prints the client's own credential.
func showSelf(ctx context.Context, dockerCLI command.Cli, format string) error {
	self, err := accessapi.Self.Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	return printRows(dockerCLI, format, self)
}

type row struct {
	terminal.NoHeader
	ID, Name, Role, Stacks, Expires, Trust string
}

func rowOf(c report.Credential) *row {
	r := &row{ID: c.ID, Name: cmp.Or(c.Name, "(socket)"), Role: c.Role, Stacks: cmp.Or(strings.Join(c.Stacks, ","), "all stacks"), Expires: "never", Trust: terminal.Printable(c.Trust)}
	if !c.Expires.IsZero() {
		r.Expires = c.Expires.UTC().Format(expiryLayout)
	}
	return r
}

func printRows(dockerCLI command.Cli, format string, all ...report.Credential) error {
	var rows []formatter.SubContext
	for _, c := range all {
		rows = append(rows, rowOf(c))
	}
	table := "table {{.Name}}\t{{.Role}}\t{{.Stacks}}\t{{.Expires}}\t{{.ID}}"
	if slices.ContainsFunc(all, func(c report.Credential) bool { return c.Trust != "" }) {
		table += "\t{{.Trust}}"
	}
	header := formatter.SubHeaderContext{"ID": "ID", "Name": "NAME", "Role": "ROLE", "Stacks": "STACKS", "Expires": "EXPIRES", "Trust": "TRUST"}
	return terminal.WriteRows(dockerCLI.Out(), format, table, header, rows)
}

// updateAPI changes the managers' port for users.
func updateAPI(ctx context.Context, dockerCLI command.Cli, req accessapi.UpdateAPI) error {
	api, err := accessapi.SetAPI.Call(ctx, meshapi.New(dockerCLI.Client()), req)
	if err != nil {
		return err
	}
	text := "The port for users is closed. Their credentials work again if you open it."
	if len(api.Hosts) > 0 {
		text = "The managers serve users at " + strings.Join(api.Hosts, ", ")
	}
	_, err = fmt.Fprintln(dockerCLI.Out(), terminal.Printable(text))
	return err
}

// showCA prints the certificate of the users' authority.
func showCA(ctx context.Context, dockerCLI command.Cli) error {
	api, err := accessapi.GetAPI.Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	if api.CA == "" {
		return errors.New("the managers have no port for users yet; open one with: meshctl swarm update --api :2376")
	}
	_, err = fmt.Fprint(dockerCLI.Out(), terminal.PrintableLines(api.CA))
	return err
}
