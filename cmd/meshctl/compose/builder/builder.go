// Package builder builds images with the BuildKit in a manager's engine. The machine of meshctl needs no engine, and may have another
// architecture. BuildKit asks it for the files that have changed, and for secrets and credentials when a step needs them.
//
// Each manager has its own build cache, so the first build on another manager usually gives a new image. Engine 20.10 lacks additional
// contexts.
package builder

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	buildkit "github.com/moby/buildkit/client"
	"github.com/moby/buildkit/exporter/containerimage/exptypes"
	"github.com/moby/buildkit/session/auth/authprovider"
	"github.com/moby/buildkit/util/progress/progressui"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
)

// Builder is a connection to BuildKit.
type Builder struct {
	cli    command.Cli
	client *buildkit.Client
	// restricted is set if the user is no admin, and so cannot use client.
	restricted bool
}

// New returns a builder that uses the connection and the registry logins of cli. The caller closes it.
func New(ctx context.Context, cli command.Cli) (*Builder, error) {
	self, err := accessapi.Self.Do(ctx, meshapi.New(cli.Client()))
	user := access.User{Role: access.Role(self.Role)}
	b := &Builder{cli: cli, restricted: err == nil && user.Restricted()} // the daemon checks each request anyway
	b.client, err = buildkit.New(ctx, "", buildkit.WithSessionDialer(b.dialSession),
		buildkit.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return cli.Client().DialHijack(ctx, "/grpc", "h2c", nil)
		}))
	return b, err
}

func (b *Builder) dialSession(ctx context.Context, protocol string, header map[string][]string) (net.Conn, error) {
	return b.cli.Client().DialHijack(ctx, "/session", protocol, header)
}

// Close closes the connection.
func (b *Builder) Close() error { return b.client.Close() }

// Build builds an image and returns its ID in the engine. It shows the steps on progress, which may be a terminal.
func (b *Builder) Build(ctx context.Context, image Image, progress io.Writer) (id string, err error) {
	remove, err := image.writeInline()
	if err != nil {
		return "", err
	}
	defer remove()
	request, err := image.request()
	if err != nil {
		return "", err
	}
	request.Session = append(request.Session, authprovider.NewDockerAuthProvider(authprovider.DockerAuthProviderConfig{
		AuthConfigProvider: authprovider.LoadAuthConfig(b.cli.ConfigFile()),
	}))
	b.addProxies(request.FrontendAttrs)
	solve, notes := b.solveRestricted, &strings.Builder{}
	if !b.restricted {
		solve = b.solve
		if err := b.resolveHostGateway(ctx, request.FrontendAttrs); err != nil {
			return "", err
		}
		for name, local := range image.Local {
			if err := b.addLocal(ctx, &request, name, local); err != nil {
				return "", err
			}
		}
	}
	display, err := progressui.NewDisplay(progress, progressui.AutoMode)
	if err != nil {
		return "", err
	}
	steps := make(chan *buildkit.SolveStatus)
	shown := steps
	if b.cli.Err().IsTerminal() {
		shown = printable(steps)
	}
	var showing errgroup.Group
	showing.Go(func() error {
		_, err := display.UpdateFrom(context.WithoutCancel(ctx), shown) // Solve blocks unless all steps are read
		return err
	})
	id, err = solve(ctx, request, steps, notes)
	if err := errors.Join(err, showing.Wait()); err != nil {
		if ctx.Err() == nil {
			fmt.Fprint(progress, notes)
		}
		return "", err
	}
	if id == "" {
		return "", errors.New("the engine has not reported the ID of the image")
	}
	return id, nil
}

// printable passes steps on with their names and output escaped. BuildKit's display would print those of a failed step as they are.
func printable(steps <-chan *buildkit.SolveStatus) chan *buildkit.SolveStatus {
	out := make(chan *buildkit.SolveStatus)
	go func() {
		defer close(out)
		var text bytes.Buffer
		filters := map[string]*terminal.Filter{}
		for s := range steps {
			for _, l := range s.Logs {
				key := fmt.Sprint(l.Vertex, l.Stream)
				filters[key] = cmp.Or(filters[key], &terminal.Filter{To: &text})
				_, _ = filters[key].Write(l.Data) // a buffer takes everything
				l.Data = bytes.Clone(text.Next(text.Len()))
			}
			for _, w := range s.Warnings {
				w.Short = []byte(terminal.Printable(string(w.Short)))
			}
			terminal.MakePrintable(s)
			out <- s
		}
	}()
	return out
}

// solve builds with BuildKit's own API. It closes steps, and writes to notes what may explain a failure.
func (b *Builder) solve(ctx context.Context, request buildkit.SolveOpt, steps chan *buildkit.SolveStatus, notes io.Writer) (string, error) {
	if request.FrontendAttrs[NetworkOption] == "" && b.lacksBridge(ctx) {
		request.FrontendAttrs[NetworkOption] = "none"
		fmt.Fprintln(notes, `RUN steps have no network, because the engine has no default bridge. If they need one, add "network: host" to the build.`)
	}
	result, err := b.client.Solve(ctx, nil, request, steps)
	if err != nil {
		return "", err
	}
	return result.ExporterResponse[exptypes.ExporterImageDigestKey], nil
}

// lacksBridge reports whether the engine runs without its default network. BuildKit would then fail at each RUN.
func (b *Builder) lacksBridge(ctx context.Context) bool {
	_, err := b.cli.Client().NetworkInspect(ctx, network.NetworkBridge, client.NetworkInspectOptions{})
	return errdefs.IsNotFound(err)
}
