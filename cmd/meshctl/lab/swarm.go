package lab

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
)

const swarmTimeout = 90 * time.Second

// swarmBuilder creates a swarm through the API, as a user would: init on the first node, join on the
// others. The API is meshd's, or that of the engines for a Docker swarm.
type swarmBuilder struct {
	*Lab
	record
	client func(node string) (*client.Client, error)
	port   string
}

func (l *Lab) newSwarmBuilder(r record) swarmBuilder {
	f := swarmBuilder{Lab: l, record: r, client: l.MeshdClient, port: fmt.Sprint(ports.Default().Control)}
	if r.Beside {
		f.port = fmt.Sprint(ports.BesideSwarm().Control)
	} else if r.EngineSwarm {
		f.client = l.EngineClient
	}
	return f
}

// listenAddr returns the unspecified address of the IP version that the nodes use.
func (f swarmBuilder) listenAddr() string {
	if f.IPv6Only {
		return net.JoinHostPort("::", f.port)
	}
	return net.JoinHostPort("0.0.0.0", f.port)
}

func (f swarmBuilder) makeSwarm(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, swarmTimeout)
	defer cancel()
	began := time.Now()
	first := f.Nodes[0]
	api, err := f.client(first.Name)
	if err != nil {
		return err
	}
	defer api.Close()
	labels := map[string]string{label.ACME: routing.Internal} // no authority knows names of a lab
	if f.Trusted && f.IPv6Only {
		labels[label.Trusted] = f.Subnet6.String()
	} else if f.Trusted {
		labels[label.Trusted] = f.Subnet.String()
	}
	_, err = api.SwarmInit(ctx, client.SwarmInitOptions{
		ListenAddr: f.listenAddr(), AdvertiseAddr: first.Address.String(),
		Spec: swarm.Spec{Annotations: swarm.Annotations{Labels: labels}},
	})
	if err != nil {
		return fmt.Errorf("%s: swarm init: %w", first.Name, err)
	}
	f.logf("%s: swarm created (%.1fs)", first.Name, time.Since(began).Seconds())
	inspected, err := api.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return fmt.Errorf("%s: join tokens: %w", first.Name, err)
	}
	if err := f.joinAll(ctx, inspected.Swarm.JoinTokens); err != nil {
		return err
	}
	if err := waitReady(ctx, api, len(f.Nodes)); err != nil {
		return err
	}
	f.awaitProofs(ctx, api)
	f.logf("lab %s: %d nodes ready (%.1fs)", f.name, len(f.Nodes), time.Since(began).Seconds())
	return nil
}

// awaitProofs waits until the nodes have tested their networks, and removed the container for that. It ignores errors.
func (f swarmBuilder) awaitProofs(ctx context.Context, api *client.Client) {
	var nodes sync.WaitGroup
	for _, n := range f.Nodes {
		nodes.Go(func() {
			found, _ := meshapi.New(api).Proof(ctx, n.Name)
			for _, finding := range found {
				if finding.Level == report.Problem {
					f.logf("%s: %s: %s", n.Name, finding.Check, finding.Says)
				}
			}
		})
	}
	nodes.Wait()
}

// joinAll adds managers one after the other, because each changes the quorum. Workers join
// concurrently.
func (f swarmBuilder) joinAll(ctx context.Context, tokens swarm.JoinTokens) error {
	var workers errgroup.Group
	for _, n := range f.Nodes[1:] {
		if n.Manager {
			if err := f.join(ctx, n, tokens.Manager); err != nil {
				return err
			}
			continue
		}
		workers.Go(func() error { return f.join(ctx, n, tokens.Worker) })
	}
	return workers.Wait()
}

func (f swarmBuilder) join(ctx context.Context, n nodeRecord, token string) error {
	began := time.Now()
	api, err := f.client(n.Name)
	if err != nil {
		return err
	}
	defer api.Close()
	_, err = api.SwarmJoin(ctx, client.SwarmJoinOptions{
		ListenAddr: f.listenAddr(), AdvertiseAddr: n.Address.String(),
		RemoteAddrs: []string{net.JoinHostPort(f.Nodes[0].Address.String(), f.port)}, JoinToken: token,
	})
	// Engines answer after 20 seconds, and continue to join.
	if err != nil && !strings.Contains(err.Error(), "will continue in the background") {
		return fmt.Errorf("%s: swarm join: %w", n.Name, err)
	}
	role := "worker"
	if n.Manager {
		role = "manager"
	}
	f.logf("%s: joined as %s (%.1fs)", n.Name, role, time.Since(began).Seconds())
	return nil
}

func waitReady(ctx context.Context, api *client.Client, want int) error {
	return poll(ctx, func() error {
		list, err := api.NodeList(ctx, client.NodeListOptions{})
		if err != nil {
			return err
		}
		ready := 0
		for _, n := range list.Items {
			if n.Status.State == swarm.NodeStateReady {
				ready++
			}
		}
		if ready < want {
			return fmt.Errorf("%d of %d nodes are ready", ready, want)
		}
		return nil
	})
}
