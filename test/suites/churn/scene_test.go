package churn

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/probe"
)

var labName = labname.Of("churn")

const (
	// maglev is one of the two tested algorithms. random2 is the default.
	maglev, random2 = "maglev", "random2"
	port            = 8080
	datagram        = 9000
	// datagrams is the scheme of UDP targets.
	datagrams = "udp://"
	// held is the number of connections of a client that keeps them open.
	held = 50
	beat = 25 * time.Millisecond
	// slowBeat is the interval of UDP clients and of those that keep connections open. The connections are idle for some seconds between two calls.
	slowBeat = 100 * time.Millisecond
	// callTimeout allows for two lost packets. A SYN is repeated after one second and after three.
	callTimeout = 4 * time.Second
	// holdTimeout is how long an overloaded machine may take for a call on an open connection.
	holdTimeout = 20 * time.Second
	patience    = 3 * time.Minute
)

// quiet contains the nodes with clients in containers. No step affects them.
var quiet = []string{"node1", "node2"}

func TestMain(m *testing.M) { os.Exit(labtest.Run(m)) }

// scene is a cluster with running clients.
type scene struct {
	t   *testing.T
	ctx context.Context
	lab *lab.Lab
	api *client.Client
	// hosts contains the nodes' names by ID, and ids their IDs by name.
	hosts, ids map[string]string
	// addresses contains the nodes' addresses by name.
	addresses map[string]string
	// algorithm is the load-balancing algorithm of the service.
	algorithm string
	web       string // ID of the service
	network   string // ID of the network
	replicas  int
	probes    []*probe.Probe
	// failures contains all errors. They are repeated after the logs, since the middle of long output is often cut.
	failures []string
}

// failf reports an error, and continues.
func (s *scene) failf(format string, args ...any) {
	s.t.Helper()
	s.t.Errorf(format, args...)
	s.failures = append(s.failures, fmt.Sprintf(format, args...))
}

func newScene(ctx context.Context, t *testing.T, bin, algorithm string) *scene {
	t.Helper()
	s := &scene{t: t, ctx: ctx, hosts: map[string]string{}, ids: map[string]string{}, addresses: map[string]string{}, algorithm: algorithm, replicas: 5}
	for _, err := range []error{s.up(bin), s.deploy(), s.callFromOutside(bin), s.callFromInside()} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func (s *scene) up(bin string) error {
	labtest.Reserve(s.t, labName, os.Stderr, func() {
		labtest.LogWarnings(s.t, labName, 80)
		s.t.Logf("errors:\n%s", strings.Join(s.failures, "\n"))
	})
	var err error
	o := lab.Options{Name: labName, Nodes: 4, Managers: 3, Meshd: filepath.Join(bin, "meshd"), Progress: os.Stderr}
	if s.lab, err = lab.Up(s.ctx, o); err != nil {
		return err
	}
	if err := s.lab.Load(s.ctx, filepath.Join(bin, "../build/sample.tar")); err != nil {
		return err
	}
	if s.api, err = s.lab.MeshdClient("node1"); err != nil {
		return err
	}
	nodes, err := s.api.NodeList(s.ctx, client.NodeListOptions{})
	for _, n := range nodes.Items {
		s.hosts[n.ID], s.ids[n.Description.Hostname] = n.Description.Hostname, n.ID
	}
	return err
}

func (s *scene) deploy() error {
	n, err := s.api.NetworkCreate(s.ctx, "net", client.NetworkCreateOptions{Driver: "overlay", Scope: "swarm"})
	if err != nil {
		return err
	}
	s.network = n.ID
	replicas, grace := uint64(s.replicas), 10*time.Second
	spec := func(name string, mode swarm.ServiceMode, args ...string) swarm.ServiceSpec {
		return swarm.ServiceSpec{
			Annotations: swarm.Annotations{Name: name},
			TaskTemplate: swarm.TaskSpec{
				ContainerSpec: &swarm.ContainerSpec{Image: webImage, Args: args, StopGracePeriod: &grace},
				Networks:      []swarm.NetworkAttachmentConfig{{Target: n.ID}},
			},
			Mode: mode,
		}
	}
	web := spec("web", swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}})
	web.Labels = map[string]string{"mesh.lb": s.algorithm}
	web.UpdateConfig = &swarm.UpdateConfig{Parallelism: 2, Order: swarm.UpdateOrderStartFirst, Monitor: 100 * time.Millisecond}
	web.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{
		{Protocol: network.TCP, TargetPort: port, PublishedPort: port}, {Protocol: network.UDP, TargetPort: datagram, PublishedPort: datagram},
	}}
	r, err := s.api.ServiceCreate(s.ctx, client.ServiceCreateOptions{Spec: web})
	if err != nil {
		return err
	}
	s.web = r.ID
	clients := spec("client", swarm.ServiceMode{Global: &swarm.GlobalService{}}, "sleep")
	if _, err := s.api.ServiceCreate(s.ctx, client.ServiceCreateOptions{Spec: clients}); err != nil {
		return err
	}
	// Wait until all nodes have the service. The first service with maglev makes each node reload its load balancer with larger maps.
	return errors.Join(s.until("the service runs", s.asDesired), s.until("all nodes know the service", s.allKnow))
}

// callFromOutside starts clients that call the published ports of each node, and clients that keep connections through a node that no step affects.
func (s *scene) callFromOutside(bin string) error {
	nodes, err := s.lab.Ls(s.ctx)
	outside := probe.Spec{Node: lab.Client, Sample: filepath.Join(bin, "sample")}
	for _, n := range nodes {
		s.addresses[n.Name] = n.Address
		if err := s.startAll(outside, fmt.Sprintf("http://%s:%d/", n.Address, port)); err != nil {
			return err
		}
		if err := s.startAll(outside, fmt.Sprintf("%s%s:%d", datagrams, n.Address, datagram)); err != nil {
			return err
		}
		if n.Name != quiet[0] {
			continue
		}
		outside := outside
		outside.Hold = held
		if err := s.startAll(outside, fmt.Sprintf("http://%s:%d/", n.Address, port)); err != nil {
			return err
		}
	}
	return err
}

// callFromInside starts clients in containers that call the service by name and by virtual IP, and that resolve its name.
func (s *scene) callFromInside() error {
	web, err := s.api.ServiceInspect(s.ctx, s.web, client.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	vip := ""
	for _, v := range web.Service.Endpoint.VirtualIPs {
		if v.NetworkID == s.network {
			vip = v.Addr.Addr().String()
		}
	}
	for _, node := range quiet {
		pid, err := s.clientOn(node)
		if err != nil {
			return err
		}
		inside := probe.Spec{Node: node, PID: pid}
		if err := s.startAll(inside, "http://web:8080/", fmt.Sprintf("http://%s:%d/", vip, port)); err != nil {
			return err
		}
		holding, looking := inside, inside
		holding.Hold, looking.Lookup = held, true
		if err := errors.Join(s.startAll(holding, "http://web:8080/"), s.startAll(looking, "tasks.web"),
			s.startAll(inside, fmt.Sprintf("%sweb:%d", datagrams, datagram))); err != nil {
			return err
		}
	}
	return nil
}

// clientOn waits for the container of the client service on a node, and returns its process ID.
func (s *scene) clientOn(node string) (pid int, err error) {
	engine, err := s.lab.EngineClient(node)
	if err != nil {
		return 0, err
	}
	defer engine.Close()
	filter := make(client.Filters).Add("label", "com.docker.swarm.service.name=client")
	err = s.until("a client on "+node, func() error {
		list, err := engine.ContainerList(s.ctx, client.ContainerListOptions{Filters: filter})
		if err != nil {
			return err
		}
		if len(list.Items) != 1 {
			return fmt.Errorf("%d containers", len(list.Items))
		}
		c, err := engine.ContainerInspect(s.ctx, list.Items[0].ID, client.ContainerInspectOptions{})
		if err == nil {
			pid = c.Container.State.Pid
		}
		return err
	})
	return pid, err
}

func (s *scene) startAll(spec probe.Spec, targets ...string) error {
	spec.Every, spec.Timeout = beat, callTimeout
	if spec.Hold > 0 {
		spec.Every, spec.Timeout = slowBeat, holdTimeout
	} else if strings.HasPrefix(targets[0], datagrams) {
		spec.Every = slowBeat
	}
	for _, target := range targets {
		spec.Target = target
		p, err := probe.Start(s.lab, spec)
		if err != nil {
			return err
		}
		s.probes = append(s.probes, p)
	}
	return nil
}

func (s *scene) stop() error {
	var errs []error
	for _, p := range s.probes {
		errs = append(errs, p.Stop())
	}
	return errors.Join(errs...)
}

// until waits for a condition. After a timeout, it returns the last error.
func (s *scene) until(what string, check func() error) error {
	if err := eventually.Within(patience).Every(25 * time.Millisecond).Try(check); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
