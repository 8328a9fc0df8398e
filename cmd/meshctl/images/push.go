package images

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/docker/go-units"
	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/progress"
	"github.com/moby/moby/client/pkg/streamformatter"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/features/images/imagesapi"
	"github.com/meshd/meshd/orchestrator/images/transfer"
)

// pushImage sends an image to the cluster of cli, and prints its reference there. from is the context or address of the engine that has the
// image, or empty for an engine of this machine.
func pushImage(ctx context.Context, cli command.Cli, image, from string, quiet bool) error {
	name, err := Tagged(image)
	if err != nil {
		return err
	}
	if _, err := Pin(ctx, cli, imagesapi.PinRequest{}); err != nil {
		return err
	}
	manager, err := cli.Client().ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return err
	}
	engine, err := findSource(ctx, cli, name, from)
	if err != nil {
		return err
	}
	defer engine.Close()
	u := upload{api: meshapi.New(cli.Client()), ref: name + "@" + engine.imageID, out: io.Discard}
	if !quiet {
		u.out, u.terminal = cli.Out(), cli.Out().IsTerminal()
	}
	fmt.Fprintf(u.out, "Reading %s from %s\n", name, terminal.Printable(engine.address))
	store := transfer.New(transfer.Config{Engine: func() transfer.Engine { return engine }})
	u.image, err = store.Export(ctx, u.ref, manager.Os+"/"+manager.Arch)
	if errdefs.IsNotFound(err) && manager.Arch == "amd64" { // any variant; the manager checks it against its processor
		u.image, err = store.Export(ctx, u.ref, manager.Os+"/amd64/v4")
	}
	if err != nil {
		return err
	}
	defer u.image.Close()
	if err := u.run(ctx); err != nil {
		return err
	}
	return u.finish(ctx, cli, name)
}

// upload sends one image to a manager.
type upload struct {
	api      meshapi.Client
	ref      string
	image    *transfer.Export
	out      io.Writer
	terminal bool
}

// run loads the image into the manager's engine, under its alias.
func (u *upload) run(ctx context.Context) error {
	missing, err := post(ctx, u, imagesapi.Offer, nil)
	if err != nil {
		return err
	}
	var all []transfer.Blob
	for _, b := range u.image.Offer.Layers {
		if !slices.Contains(all, b) {
			all = append(all, b)
		}
	}
	for _, layers := range [][]transfer.Blob{missing, all} {
		fmt.Fprintf(u.out, "Sending %d of %d layers (%s)\n", len(layers), len(all), units.HumanSizeWithPrecision(float64(size(layers)), 3))
		if result, err := post(ctx, u, imagesapi.Push, layers); err != nil || !result.Incomplete {
			return err
		}
	}
	return transfer.ErrIncomplete
}

// post sends the offer and the content of some layers.
func post[In, Out any](ctx context.Context, u *upload, e endpoint.Endpoint[In, Out], layers []transfer.Blob) (result Out, _ error) {
	head, err := json.Marshal(imagesapi.Upload{Offer: u.image.Offer, Layers: layers})
	if err != nil {
		return result, err
	}
	parts := []io.Reader{bytes.NewReader(head)}
	for _, b := range layers {
		content, err := u.image.Open(b)
		if err != nil {
			return result, err
		}
		defer content.Close()
		parts = append(parts, content)
	}
	body := io.MultiReader(parts...)
	if u.terminal && len(layers) > 0 {
		body = progress.NewProgressReader(io.NopCloser(body), streamformatter.NewProgressOutput(u.out), int64(len(head))+size(layers), "", "Sending")
	}
	resp, err := e.Query(url.Values{"name": {u.ref}}).Open(ctx, u.api, body)
	if err != nil {
		return result, err
	}
	defer resp.Body.Close()
	err = json.NewDecoder(io.LimitReader(resp.Body, transfer.MaxOffer)).Decode(&result)
	return result, err
}

// finish records the image in the cluster. The tag moves last, so that a refused image does not replace one that works.
func (u *upload) finish(ctx context.Context, cli command.Cli, name string) error {
	alias, err := transfer.Alias(u.ref)
	if err != nil {
		return err
	}
	loaded, err := cli.Client().ImageInspect(ctx, alias) // another image store gives it another ID
	if err != nil {
		return err
	}
	refs, err := Pin(ctx, cli, imagesapi.PinRequest{Images: map[string]string{name: loaded.ID}})
	if err != nil {
		return err
	}
	if _, err := cli.Client().ImageTag(ctx, client.ImageTagOptions{Source: alias, Target: name}); err != nil {
		return err
	}
	_, err = fmt.Fprintln(cli.Out(), terminal.Printable(refs[name]))
	return err
}

func size(layers []transfer.Blob) (bytes int64) {
	for _, b := range layers {
		bytes += b.Size
	}
	return bytes
}
