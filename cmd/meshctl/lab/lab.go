package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"
)

// Options configures Up.
type Options struct {
	Name     string // default DefaultName
	Nodes    int    // default 3
	Managers int    // the first nodes; default all, at most 3
	Bare     bool   // only start the nodes, without a swarm
	// EngineBridge lets the engines use their own bridge and packet filter, as on a machine where
	// containers are also started manually.
	EngineBridge bool
	// EngineSwarm creates a Docker swarm of the engines. meshd is not started before AddMeshd, and
	// live-restore is disabled, because the engines do not support it in a swarm. It implies
	// EngineBridge.
	EngineSwarm bool
	// Trusted makes the lab's subnet a trusted one of the swarm, so that the nodes do not encrypt.
	Trusted bool
	// IPv6Only gives the machines only IPv6 addresses, which the swarm then uses. By default they
	// have both, and the swarm uses IPv4.
	IPv6Only bool
	// Internet lets the nodes connect to what this machine reaches, so that they can pull images. It implies EngineBridge, which builds need.
	Internet bool
	// Meshd is the path of the daemon. The default is $MESHD, then the file meshd next to the
	// running program, then the PATH.
	Meshd string
	// Progress receives one line for each step. It may be nil.
	Progress io.Writer
}

// Lab is a handle for a lab. The state is on disk, so several programs can use the same lab.
type Lab struct {
	name     string
	mu       sync.Mutex // protects progress
	progress io.Writer
}

// Open returns a handle for an existing lab.
func Open(name string, progress io.Writer) (*Lab, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	if _, err := readRecord(name); err != nil {
		return nil, err
	}
	return &Lab{name: name, progress: progress}, nil
}

// Up creates a lab. After an error, the lab is not removed, so that its logs can be read. Down
// removes it.
func Up(ctx context.Context, o Options) (*Lab, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	l := &Lab{name: o.Name, progress: o.Progress}
	r, err := l.createRecord(o)
	if err != nil {
		return nil, err
	}
	l.logf("lab %s: %d nodes on %s", l.name, len(r.Nodes), r.addresses(0)[0].Masked())
	if err := makeHub(r); err != nil {
		return l, err
	}
	if r.Internet {
		if err := startGateway(ctx, r.Name); err != nil {
			return l, err
		}
	}
	if onOverlayfs(filepath.Join(stateRoot, r.Name)) {
		l.logf("lab %s: %s is on overlayfs, so the engines copy each layer, which is slow; mount a volume there", l.name, stateRoot)
	}
	if err := connectMachine(r, Client); err != nil {
		return l, err
	}
	var group errgroup.Group // not WithContext, which would replace the other nodes' errors with "canceled"
	for _, n := range r.Nodes {
		group.Go(func() error { return l.Start(ctx, n.Name) })
	}
	if err := group.Wait(); err != nil {
		return l, err
	}
	if o.Bare {
		return l, nil
	}
	return l, l.newSwarmBuilder(r).makeSwarm(ctx)
}

// AddMeshd starts meshd beside the Docker swarm of a lab with Options.EngineSwarm, and creates a
// second swarm of the same nodes.
func (l *Lab) AddMeshd(ctx context.Context) error {
	r, err := updateRecord(l.name, func(r *record) { r.Beside = true })
	if err != nil {
		return err
	}
	var group errgroup.Group
	for _, n := range r.Nodes {
		group.Go(func() error { return l.Start(ctx, n.Name) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return l.newSwarmBuilder(r).makeSwarm(ctx)
}

func (o Options) withDefaults() (Options, error) {
	o.Name = cmp.Or(o.Name, DefaultName)
	o.Nodes = cmp.Or(o.Nodes, 3)
	if o.Managers == 0 {
		o.Managers = min(o.Nodes, 3)
	}
	if o.EngineSwarm || o.Internet {
		o.EngineBridge = true
	}
	if err := checkName(o.Name); err != nil {
		return o, err
	}
	if o.Nodes < 1 || o.Nodes > maxNodes {
		return o, fmt.Errorf("%d nodes: a lab has 1 to %d", o.Nodes, maxNodes)
	}
	if o.Managers < 1 || o.Managers > o.Nodes {
		return o, fmt.Errorf("%d managers of %d nodes: the number must be between 1 and the number of nodes", o.Managers, o.Nodes)
	}
	if err := checkMachine(o); err != nil {
		return o, err
	}
	var err error
	o.Meshd, err = findMeshd(o.Meshd)
	return o, err
}

func findMeshd(given string) (string, error) {
	for _, path := range []string{given, os.Getenv("MESHD")} {
		if path != "" {
			return filepath.Abs(path)
		}
	}
	if self, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(self), "meshd")
		if _, err := os.Stat(beside); err == nil {
			return beside, nil
		}
	}
	path, err := exec.LookPath("meshd")
	if err != nil {
		return "", errors.New("meshd not found next to this program or in PATH: run make build, or set MESHD to its path")
	}
	return filepath.Abs(path)
}

// createRecord chooses the addresses and writes lab.json.
func (l *Lab) createRecord(o Options) (record, error) {
	unlock, err := lockAll()
	if err != nil {
		return record{}, err
	}
	defer unlock()
	if _, err := readRecord(o.Name); !errors.Is(err, ErrNotExist) {
		if err != nil {
			return record{}, err
		}
		return record{}, fmt.Errorf("lab %s already exists: meshctl lab down --name %s removes it", o.Name, o.Name)
	}
	taken, err := takenPrefixes()
	if err != nil {
		return record{}, err
	}
	names, err := labNames()
	if err != nil {
		return record{}, err
	}
	for _, name := range names {
		if other, err := readRecord(name); err == nil {
			taken = append(taken, other.Subnet)
		}
	}
	subnet, err := chooseSubnet(append(taken, gatewayNet))
	if err != nil {
		return record{}, err
	}
	r := record{Name: o.Name, Boot: bootID(), Subnet: subnet, IPv6Only: o.IPv6Only, Meshd: o.Meshd, EngineBridge: o.EngineBridge, EngineSwarm: o.EngineSwarm}
	r.Internet, r.Trusted = o.Internet, o.Trusted
	if hasIPv6() {
		r.Subnet6 = subnet6(subnet)
	}
	for i := 1; i <= o.Nodes; i++ {
		r.addNode(i <= o.Managers)
	}
	return r, writeRecord(r)
}

func (l *Lab) node(name string) (nodeRecord, error) {
	r, err := readRecord(l.name)
	if err != nil {
		return nodeRecord{}, err
	}
	return r.node(name)
}

// Name returns the name of the lab.
func (l *Lab) Name() string { return l.name }

// MeshdClient returns a client for the API of a node's meshd.
func (l *Lab) MeshdClient(node string) (*client.Client, error) { return l.dialNode(node, meshdSocket) }

// MeshdHTTP returns an HTTP client for requests to a node's meshd that Docker's client does not
// support. The host in URLs is ignored.
func (l *Lab) MeshdHTTP(node string) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", meshdSocket(l.name, node))
		},
	}}
}

// EngineClient returns a client for a node's Docker Engine.
func (l *Lab) EngineClient(node string) (*client.Client, error) {
	return l.dialNode(node, engineSocket)
}

func (l *Lab) dialNode(node string, socket func(lab, node string) string) (*client.Client, error) {
	if _, err := l.node(node); err != nil {
		return nil, err
	}
	return dial(socket(l.name, node))
}

func dial(socket string) (*client.Client, error) {
	return client.New(client.WithHost("unix://" + socket))
}

// Partition blocks all connections between the groups ("node1,node2", "node3"). Nodes that are in
// no group form another one. A new partition replaces the previous one.
func (l *Lab) Partition(groups ...string) error {
	r, err := readRecord(l.name)
	if err != nil {
		return err
	}
	var nodes []string
	for _, n := range r.Nodes {
		nodes = append(nodes, n.Name)
	}
	list, err := blockedPaths(nodes, splitGroups(groups))
	if err != nil {
		return err
	}
	return blockPaths(l.name, list)
}

// Heal ends a partition.
func (l *Lab) Heal() error {
	if _, err := readRecord(l.name); err != nil {
		return err
	}
	return blockPaths(l.name, nil)
}
