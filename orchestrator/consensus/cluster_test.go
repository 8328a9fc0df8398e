package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
	"github.com/meshd/meshd/test/support/eventually"
)

// marker is contained in every object that the tests store. It must not be on disk in plaintext.
const marker = "PLAINTEXT-MARKER-OF-THE-TEST"

// peer is one manager with real TLS and disk.
type peer struct {
	*Node
	id, addr, dir string
	store         *store.Store
	client        *rpc.Client
	keeper        *certs.Keeper
	vault         *certs.Vault // if nil, an unlocked vault in dir is used
	faults        func(raft.LogStore) raft.LogStore
	snapshotBytes int
	sim           Simulation
	reserve       int64
	// down closes the node immediately. stop ends Run, as a daemon does.
	down, stop func()
}

type cluster struct {
	t       *testing.T
	ca      *certs.CA
	peers   []*peer
	network *rpctest.Network // nil for TCP
}

// newCluster returns a cluster on an in-memory network. It runs in synctest's virtual time, where a busy machine causes no election.
func newCluster(t *testing.T, size int) *cluster {
	t.Helper()
	t.Cleanup(func() { time.Sleep(time.Minute) }) // data in transit arrives
	return newClusterOn(t, rpctest.New(), size)
}

// newTCPCluster returns a cluster in real time, for tests that need sockets, or work on the disk that takes time.
func newTCPCluster(t *testing.T, size int) *cluster {
	t.Helper()
	return newClusterOn(t, nil, size)
}

func newClusterOn(t *testing.T, network *rpctest.Network, size int) *cluster {
	t.Helper()
	ca, err := certs.NewCA()
	noError(t, err)
	c := &cluster{t: t, ca: ca, network: network}
	t.Cleanup(func() {
		for _, p := range c.peers {
			p.down()
		}
	})
	for range size {
		c.add(t.TempDir())
	}
	return c
}

// add starts a manager whose data is in dir. The first one creates the cluster.
func (c *cluster) add(dir string) *peer {
	c.t.Helper()
	p := c.prepare(fmt.Sprint("node", len(c.peers)+1), dir)
	c.start(p)
	c.peers = append(c.peers, p)
	if len(c.peers) == 1 {
		noError(c.t, p.Bootstrap())
	} else {
		c.addVoter(c.peers[0], p)
		// A single voter commits the change alone, before the new one has received anything.
		eventually.True(c.t, p.id+" knows of its vote", func() bool {
			m, _ := p.member(p.id)
			return m.Voter
		})
	}
	return p
}

// addVoter makes p a voter. That may take several attempts.
func (c *cluster) addVoter(lead, p *peer) {
	c.t.Helper()
	eventually.True(c.t, p.id+" has a vote", func() bool {
		if err := lead.AddVoter(ctx(c.t), p.id, p.addr); err != nil {
			c.t.Log(err)
		}
		m, _ := lead.member(p.id)
		return m.Voter
	})
}

// prepare gives a node its certificate and an address that it keeps.
func (c *cluster) prepare(id, dir string) *peer {
	c.t.Helper()
	k := certstest.Keeper(c.t, c.ca, filepath.Join(dir, "certs"), id, certs.RoleManager)
	return &peer{id: id, addr: rpctest.FreeAddr(c.t), dir: filepath.Join(dir, "raft"), keeper: k, down: func() {}, stop: func() {}}
}

func (c *cluster) networkOf(p *peer) rpc.Network {
	if c.network == nil {
		return rpc.TCP()
	}
	return c.network.Host(p.id)
}

// start starts the node from the data on its disk.
func (c *cluster) start(p *peer) {
	c.t.Helper()
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})).With("node", p.id)
	srv := rpc.NewServer(rpc.Config{Keeper: p.keeper, Network: c.networkOf(p), Logger: log})
	noError(c.t, srv.Listen(p.addr))
	life, end := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- srv.Serve(life) }()
	p.store, p.client = store.New(), rpc.NewClient(p.keeper).Over(c.networkOf(p))
	n, err := Open(Config{
		Dir: p.dir, Vault: p.vault, NodeID: p.id, Addr: p.addr, Store: p.store, Server: srv, Client: p.client,
		Fatal: func(err error) { c.t.Error(err) }, Logger: log,
		wrapLogs: p.faults, snapshotBytes: p.snapshotBytes, Reserve: p.reserve, Simulation: p.sim,
	})
	noError(c.t, err)
	p.Node = n
	p.stop = func() {
		end()
		_ = n.Run(life) // not earlier: it would wait for the lock that Close holds in down, which stops virtual time
		if err := <-served; err != nil {
			c.t.Error(err)
		}
		p.client.Close()
		p.down, p.stop = func() {}, func() {}
	}
	p.down = func() {
		noError(c.t, n.Close())
		p.stop()
	}
}

// leader waits until exactly one peer is the leader and the others agree.
func (c *cluster) leader(among ...*peer) *peer {
	c.t.Helper()
	var lead *peer
	eventually.True(c.t, "one leader", func() bool {
		lead = nil
		for _, p := range among {
			if p.IsLeader() {
				lead = p
			}
		}
		if lead == nil {
			return false
		}
		for _, p := range among {
			if id, _ := p.Leader(); id != lead.id {
				return false
			}
		}
		return true
	})
	return lead
}

func (c *cluster) others(p *peer) []*peer {
	var out []*peer
	for _, q := range c.peers {
		if q != p {
			out = append(out, q)
		}
	}
	return out
}

func ctx(t *testing.T) context.Context {
	c, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	t.Cleanup(cancel)
	return c
}

func createConfig(name string) store.Batch {
	o := &store.Config{}
	o.ID, o.Spec.Name, o.Spec.Data = store.NewID(), name, []byte(marker)
	o.Spec.Labels = map[string]string{"marker": marker}
	return store.Batch{Time: time.Now().UTC(), Changes: []store.Change{
		{Action: store.Create, Kind: o.Kind(), Key: o.Key(), Object: o},
	}}
}

func has(s *store.Store, name string) bool {
	found := false
	s.View(func(v *store.View) {
		for _, c := range v.Configs() {
			found = found || c.Spec.Name == name
		}
	})
	return found
}

func count(s *store.Store) int {
	n := 0
	s.View(func(v *store.View) { n = len(v.Configs()) })
	return n
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
