package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/meshd/web/acmejson"
)

func httpRenew(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "renew HOST", Args: cli.ExactArgs(1),
		Short: "Order a new certificate for a host name now, and wait for the result",
		RunE: func(cmd *cobra.Command, args []string) error {
			_, err := changeCertificates(cmd.Context(), dockerCLI, web.Renew, web.Arguments{Host: args[0]})
			return err
		},
	}
}

func httpRotateRoot(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "rotate-root", Args: cli.NoArgs,
		Short: "Replace the root of the swarm's own authority and its certificates; clients must then trust the new root",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := changeCertificates(cmd.Context(), dockerCLI, web.RotateRoot, web.Arguments{}); err != nil {
				return err
			}
			fmt.Fprintln(dockerCLI.Out(), `The root was replaced. Remove the old one from all clients, and give them the output of "meshctl http root".`)
			return nil
		},
	}
}

func httpImport(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "import FILE|-", Args: cli.ExactArgs(1),
		Short: "Import the certificates in Traefik's acme.json",
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := readACMEJSON(dockerCLI.In(), args[0])
			if err != nil {
				return err
			}
			total := 0
			for _, text := range all {
				changed, err := changeCertificates(cmd.Context(), dockerCLI, web.Import, web.Arguments{PEM: text})
				if err != nil {
					return err
				}
				total += changed
			}
			if total == 0 {
				return errors.New("no certificate was imported")
			}
			return nil
		},
	}
}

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
	text, err := readAtMost(in, name, maxACMEJSON)
	if err != nil {
		return nil, err
	}
	return acmejson.Parse(text)
}

// changeCertificates runs a command of the proxy, prints a line for each host name, and returns how many got a certificate.
func changeCertificates(ctx context.Context, dockerCLI command.Cli, name string, args web.Arguments) (changed int, err error) {
	body, err := json.Marshal(args)
	if err != nil {
		return 0, err
	}
	answer, err := newMeshClient(dockerCLI.Client()).send(ctx, http.MethodPost, "/mesh/http/"+name, nil, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	defer answer.Close()
	var all []web.Outcome
	if err := json.NewDecoder(io.LimitReader(answer, maxResponse)).Decode(&all); err != nil {
		return 0, err
	}
	for _, o := range all {
		result := "skipped: " + o.Skipped
		if o.Skipped == "" {
			result = "valid until " + o.Expires.UTC().Format(time.DateOnly)
			changed++
		}
		fmt.Fprintln(dockerCLI.Out(), printable(o.Host+": "+result))
	}
	return changed, nil
}
