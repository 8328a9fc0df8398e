// Package users implements "meshctl access".
package users

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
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
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/report"
)

const expiryLayout = "2006-01-02 15:04 UTC"

// ParseLife parses a positive duration, or a number of days such as "90d".
func ParseLife(text string) (time.Duration, error) {
	life, err := tick.ParseDuration(text)
	if err != nil || life <= 0 {
		return 0, fmt.Errorf("--expires takes a time such as 12h or 365d, not %q", text)
	}
	return life, nil
}

// Add creates a credential, and writes its files to a directory.
func Add(ctx context.Context, dockerCLI command.Cli, req report.AddCredential, dir string) error {
	issued, err := Obtain(dir, false, func(csr string) (out report.Issued, err error) {
		req.CSR = csr
		err = meshapi.New(dockerCLI.Client()).Post(ctx, report.CredentialsPath, req, &out)
		return out, err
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

// Remove removes the credentials with a name or an ID.
func Remove(ctx context.Context, dockerCLI command.Cli, name string) error {
	var out report.RemovedCredentials
	began := time.Now()
	body, err := meshapi.New(dockerCLI.Client()).Do(ctx, http.MethodDelete, report.CredentialsPath, url.Values{"name": {name}})
	if err = cmp.Or(err, json.Unmarshal(body, &out)); err != nil {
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

// List prints all credentials.
func List(ctx context.Context, dockerCLI command.Cli, format string) error {
	var all []report.Credential
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.CredentialsPath, nil, &all); err != nil {
		return err
	}
	return printRows(dockerCLI, format, all...)
}

// ShowSelf prints the client's own credential.
func ShowSelf(ctx context.Context, dockerCLI command.Cli, format string) error {
	var self report.Credential
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.SelfPath, nil, &self); err != nil {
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

// UpdateAPI changes the managers' port for users.
func UpdateAPI(ctx context.Context, dockerCLI command.Cli, req report.UpdateAPI) error {
	var api report.API
	if err := meshapi.New(dockerCLI.Client()).Post(ctx, report.APIPath, req, &api); err != nil {
		return err
	}
	text := "The port for users is closed. Their credentials work again if you open it."
	if len(api.Hosts) > 0 {
		text = "The managers serve users at " + strings.Join(api.Hosts, ", ")
	}
	_, err := fmt.Fprintln(dockerCLI.Out(), terminal.Printable(text))
	return err
}

// ShowCA prints the certificate of the users' authority.
func ShowCA(ctx context.Context, dockerCLI command.Cli) error {
	var api report.API
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.APIPath, nil, &api); err != nil {
		return err
	}
	if api.CA == "" {
		return errors.New("the managers have no port for users yet; open one with: meshctl swarm update --api :2376")
	}
	_, err := fmt.Fprint(dockerCLI.Out(), terminal.PrintableLines(api.CA))
	return err
}
