// Package connect selects the meshd that meshctl talks to, and connects to it on this machine, through ssh or through a proxy.
package connect

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path"
	"runtime"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/context/docker"
	"github.com/docker/cli/cli/flags"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/features/access/accessapi"
)

const defaultSocket = "/run/meshd/meshd.sock"

// DefaultHost is the address of meshd on this machine.
const DefaultHost = "unix://" + defaultSocket

// Error says why there is no connection, and what to do. What HTTP clients wrap around it adds nothing.
type Error struct{ text string }

// Error implements error.
func (e Error) Error() string { return e.text }

// Select returns the option that connects Docker's commands to meshd. As in docker, the order is: --host and --context, DOCKER_HOST,
// DOCKER_CONTEXT, the current context, the default. The current context only counts if IsMeshd accepts it and local is false.
func Select(opts *flags.ClientOptions, local bool) command.CLIOption {
	return command.WithContextResolver(func(cli *command.DockerCli) (string, error) {
		name := cli.CurrentContext()
		chosen := len(opts.Hosts) > 0 || opts.Context != "" || os.Getenv(client.EnvOverrideHost) != "" || os.Getenv(command.EnvOverrideContext) != ""
		if !chosen {
			opts.Hosts = []string{DefaultHost}
			if local || !IsMeshd(cli, name) {
				name = command.DefaultContextName
			}
		}
		dial, err := dialOptions(hostOf(cli, name))
		if err == nil && dial == nil {
			dial, err = proxyOptions(cli, name)
		}
		if err != nil {
			return "", err
		}
		return name, command.WithAPIClientOptions(dial...)(cli)
	})
}

// IsMeshd reports whether a context names the socket of meshd, or has the authority of its users. Others may be for an engine, such as
// that of Docker Desktop.
func IsMeshd(cli command.Cli, name string) bool {
	text, _ := cli.ContextStore().GetTLSData(name, docker.DockerEndpoint, flags.DefaultCaFile) // most contexts have none
	if block, _ := pem.Decode(text); block != nil {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil && ca.Subject.CommonName == accessapi.UsersCA {
			return true
		}
	}
	return path.Base(hostOf(cli, name)) == path.Base(defaultSocket)
}

// hostOf returns the address in a context, or "" if it is invalid. Docker's packages report that when they use the context.
func hostOf(cli command.Cli, name string) string {
	meta, _ := cli.ContextStore().GetMetadata(name)
	endpoint, _ := docker.EndpointFromContext(meta)
	return endpoint.Host
}

// NewClient returns a client for an address as in --host.
func NewClient(host string) (*client.Client, error) {
	dial, err := dialOptions(host)
	if err != nil {
		return nil, err
	}
	return client.New(append([]client.Opt{client.WithHost(host)}, dial...)...)
}

// dialOptions returns nothing if Docker's client connects to host in the right way.
func dialOptions(host string) ([]client.Opt, error) {
	switch {
	case host == DefaultHost:
		return []client.Opt{client.WithDialContext(dialLocal)}, nil
	case strings.HasPrefix(strings.ToLower(host), "ssh://"):
		s, err := ParseServer(host)
		if err != nil {
			return nil, err
		}
		return []client.Opt{client.WithDialContext(s.dial)}, nil
	}
	return nil, nil
}

func dialLocal(ctx context.Context, network, addr string) (net.Conn, error) {
	noCluster := Error{"no cluster is selected, and meshd is not installed on this machine\n" +
		`Select one with "meshctl context use NAME", or add one with "meshctl context create --use NAME ssh://USER@MANAGER".`}
	if runtime.GOOS != "linux" {
		return nil, noCluster
	}
	conn, err := newUnitWatch(defaultSocket).Dial(ctx, network, addr)
	if errors.Is(err, fs.ErrNotExist) {
		if _, missing := exec.LookPath("meshd"); missing != nil {
			return nil, noCluster
		}
	}
	return conn, err
}
