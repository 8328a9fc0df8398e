// Package nodes adds and upgrades nodes over ssh. Before a rolling upgrade, it checks whether the cluster is ready for the new release. It
// can also hold the cluster's level, which is the version of its stored data, so that the level does not rise during an upgrade.
package nodes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/diagnose"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// AddOptions contains the flags of node add.
type AddOptions struct {
	Package, AdvertiseAddr string
	Manager, BesideSwarm   bool
}

// Add sets up hosts over ssh, and lets them join the swarm.
func Add(ctx context.Context, dockerCLI command.Cli, hosts []string, o AddOptions) error {
	if _, err := netip.ParseAddr(o.AdvertiseAddr); err == nil && len(hosts) > 1 {
		return errors.New("several machines cannot advertise one address: add them one by one, or name an interface")
	}
	logins := make([]login, len(hosts))
	for i, host := range hosts {
		var err error
		if logins[i], err = parseLogin(host); err != nil {
			return err
		}
	}
	join, token, err := joinArgs(ctx, dockerCLI.Client(), o.Manager)
	if err != nil {
		return err
	}
	if o.BesideSwarm && !slices.Contains(join, besideSwarm) {
		join = append(join, besideSwarm)
	}
	if o.AdvertiseAddr != "" {
		join = append(join, "--advertise-addr="+o.AdvertiseAddr)
	}
	file, err := readPackage(ctx, o.Package)
	if err != nil {
		return err
	}
	var errs error
	for i, host := range hosts {
		fmt.Fprintf(dockerCLI.Out(), "%s:\n", host)
		input := io.MultiReader(strings.NewReader(token+"\n"), bytes.NewReader(file))
		var facts map[string]string
		l, err := admit(ctx, dockerCLI, logins[i], join[1])
		if err == nil {
			fmt.Fprintln(dockerCLI.Out(), "Setting the machine up, which can take a minute.")
			facts, err = l.run(ctx, joinScript(path.Ext(o.Package), join), input, dockerCLI.Out(), io.Discard)
		}
		if err != nil {
			fmt.Fprintln(dockerCLI.Out(), "failed")
			errs = errors.Join(errs, fmt.Errorf("%s was not added: %w", host, err))
			continue
		}
		if err := saveDestination(ctx, dockerCLI.Client(), facts["node"], host); err != nil {
			fmt.Fprintf(dockerCLI.Err(), "Warning: cannot set the node's label %s, which upgrades use to log in: %v\n", label.SSH, err)
		}
		fmt.Fprintln(dockerCLI.Out(), "Testing its network.")
		printProof(ctx, dockerCLI, facts["node"])
	}
	return errs
}

// printProof prints whether the network of a new node works. It retries, because the node may not have its session yet.
func printProof(ctx context.Context, dockerCLI command.Cli, node string) {
	err := retry(ctx, time.Minute, func(ctx context.Context) error {
		return diagnose.PrintProof(ctx, dockerCLI.Out(), meshapi.New(dockerCLI.Client()), node)
	})
	if err != nil {
		fmt.Fprintln(dockerCLI.Err(), "Warning: the node's network was not tested. Run meshctl doctor. The reason:", err)
	}
}

// admit returns a login that works for a new machine, and opens the manager's firewall for that machine.
func admit(ctx context.Context, dockerCLI command.Cli, host login, manager string) (login, error) {
	f := newFinder(dockerCLI, "")
	l, facts, err := f.first(ctx, f.variants(host, host.user), sourceScript(manager))
	if err != nil {
		return l, fmt.Errorf("cannot run commands there:\n%w\nName a USER@HOST that ssh can log in to, and that is root or may use sudo without a password", err)
	}
	if err := allowHost(ctx, dockerCLI.Client(), l.host, facts["source"]); err != nil {
		fmt.Fprintln(dockerCLI.Err(), "Warning: cannot open the manager's firewall for it:", err)
	}
	return l, nil
}

// saveDestination stores in a label how ssh reaches a node. It retries, because a node that has just joined changes often.
func saveDestination(ctx context.Context, api client.NodeAPIClient, id, destination string) error {
	return retry(ctx, 10*time.Second, func(ctx context.Context) error {
		n, err := api.NodeInspect(ctx, id, client.NodeInspectOptions{})
		if err != nil {
			return err
		}
		spec := n.Node.Spec
		if spec.Labels == nil {
			spec.Labels = map[string]string{}
		}
		spec.Labels[label.SSH] = destination
		_, err = api.NodeUpdate(ctx, id, client.NodeUpdateOptions{Version: n.Node.Version, Spec: spec})
		return err
	})
}

// allowHost opens this node's firewall for the source address of a host. It adds the addresses of the host's name, since this node sees
// those if the host is behind NAT.
func allowHost(ctx context.Context, api client.APIClient, host, source string) error {
	named, _ := net.DefaultResolver.LookupHost(ctx, host) // it may be an alias that only ssh knows
	return Allow(ctx, api, slices.DeleteFunc(append(named, source), func(text string) bool {
		a, err := netip.ParseAddr(text)
		return err != nil || a.IsLoopback()
	}))
}

// besideSwarm is a flag of `meshctl setup`. All nodes of a swarm need it, or none, because they use the same ports.
const besideSwarm = "--beside-swarm"

// joinArgs returns the arguments of `meshctl setup` with which another machine joins this manager's swarm, except for the token.
func joinArgs(ctx context.Context, api client.APIClient, manager bool) (args []string, token string, err error) {
	found, err := api.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return nil, "", err
	}
	info, err := api.Info(ctx, client.InfoOptions{})
	if err != nil {
		return nil, "", err
	}
	token = found.Swarm.JoinTokens.Worker
	if manager {
		token = found.Swarm.JoinTokens.Manager
	}
	addr, err := ownAddr(info.Info.Swarm)
	return setupArgs(addr), token, err
}

// setupArgs returns the arguments of `meshctl setup` for the manager at addr.
func setupArgs(addr string) []string {
	args := []string{"--join", addr}
	if _, port, err := net.SplitHostPort(addr); err == nil && port == strconv.Itoa(int(ports.BesideSwarm().Control)) {
		args = append(args, besideSwarm)
	}
	return args
}

// ownAddr returns the address at which other nodes reach this manager.
func ownAddr(s swarm.Info) (string, error) {
	for _, m := range s.RemoteManagers {
		if m.NodeID == s.NodeID {
			return m.Addr, nil
		}
	}
	return "", errors.New("this manager does not know its own address: try again in a moment")
}

// maxPackage bounds the size of a package from a URL. Ours have about 25 MB.
const maxPackage = 1 << 30

// readPackage returns the package at a path or URL, or nothing if none is given.
func readPackage(ctx context.Context, from string) ([]byte, error) {
	switch ext := path.Ext(from); {
	case from == "":
		return nil, nil
	case ext != ".deb" && ext != ".rpm":
		return nil, fmt.Errorf("--package %q: want a .deb or .rpm", from)
	case !strings.HasPrefix(from, "https://") && !strings.HasPrefix(from, "http://"):
		return os.ReadFile(from)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return nil, err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, errors.New("download the package: " + err.Error()) // a wrapped error would count as a failure to reach meshd
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: the server responded with %s", from, res.Status)
	}
	file, err := io.ReadAll(io.LimitReader(res.Body, maxPackage+1))
	if err == nil && len(file) > maxPackage {
		err = fmt.Errorf("%s is larger than %d bytes", from, maxPackage)
	}
	return file, err
}

// Allow opens the connected node's firewall for addresses.
func Allow(ctx context.Context, api client.APIClient, addrs []string) error {
	_, err := report.AllowNodes.Query(url.Values{"address": addrs}).Do(ctx, meshapi.New(api))
	return err
}
