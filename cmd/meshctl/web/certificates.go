package web

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/features/web/webapi"
	"github.com/meshd/meshd/meshd/routing"
)

// maxACMEJSON is the maximum size of an acme.json in bytes. A certificate takes about 10 KB.
const maxACMEJSON = 256 << 20

func readACMEJSON(in io.Reader, name string) ([]string, error) {
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	text, err := input.ReadAtMost(in, name, maxACMEJSON)
	if err != nil {
		return nil, err
	}
	return parseACMEJSON(text)
}

type certificateEndpoint = endpoint.Endpoint[routing.Arguments, []routing.Outcome]

// changeCertificates runs a command of the proxy, prints a line for each host name, and returns how many got a certificate.
func changeCertificates(ctx context.Context, dockerCLI command.Cli, e certificateEndpoint, args routing.Arguments) (changed int, _ error) {
	all, err := e.Call(ctx, meshapi.New(dockerCLI.Client()), args)
	if err != nil {
		return 0, err
	}
	for _, o := range all {
		result := "skipped: " + o.Skipped
		if o.Skipped == "" {
			result = "valid until " + o.Expires.UTC().Format(time.DateOnly)
			changed++
		}
		fmt.Fprintln(dockerCLI.Out(), terminal.Printable(o.Host+": "+result))
	}
	return changed, nil
}

// importCertificates imports the certificates in an acme.json. "-" is standard input.
func importCertificates(ctx context.Context, dockerCLI command.Cli, file string) error {
	all, err := readACMEJSON(dockerCLI.In(), file)
	if err != nil {
		return err
	}
	total := 0
	for _, text := range all {
		changed, err := changeCertificates(ctx, dockerCLI, webapi.Import, routing.Arguments{PEM: text})
		if err != nil {
			return err
		}
		total += changed
	}
	if total == 0 {
		return errors.New("no certificate was imported")
	}
	return nil
}
