package admission

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
	"github.com/meshd/meshd/test/support/eventually"
)

// host is one machine with real TCP, TLS and raft on disk.
type host struct {
	id, addr string
	dir      string
	keeper   *certs.Keeper
	client   *rpc.Client
	store    *store.Store
	raft     *consensus.Node
	server   *Server
	down     func()
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func ctx(t *testing.T) context.Context {
	c, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return c
}

// start starts a manager as the daemon does.
func start(t *testing.T, k *certs.Keeper, dir, addr string) *host {
	t.Helper()
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	h := &host{
		id: k.Identity().NodeID, addr: addr, dir: dir, keeper: k,
		client: rpc.NewClient(k), store: store.New(),
	}
	srv := rpc.NewServer(rpc.Config{Keeper: k, Logger: log})
	var err error
	h.raft, err = consensus.Open(consensus.Config{
		Dir: filepath.Join(dir, "raft"), NodeID: h.id, Addr: addr,
		Store: h.store, Server: srv, Client: h.client, Fatal: func(err error) { t.Error(err) }, Logger: log,
	})
	noError(t, err)
	h.server = New(Config{Store: h.store, Raft: h.raft, Keeper: k, Logger: log})
	h.server.Register(srv)
	srv.Authorize(NewAuthorizer(AuthorizerConfig{Store: h.store, Raft: h.raft, Self: h.id}))
	noError(t, srv.Listen(addr))
	life, end := context.WithCancel(context.Background())
	served, ran := make(chan error, 1), make(chan error, 1)
	go func() { served <- srv.Serve(life) }()
	go func() { ran <- h.raft.Run(life) }()
	h.down = func() {
		end()
		<-served
		<-ran
		h.client.Close()
		h.down = func() {}
	}
	t.Cleanup(func() { h.down() })
	return h
}

// newCluster creates a cluster with one manager.
func newCluster(t *testing.T) *host {
	t.Helper()
	addr, dir := rpctest.FreeAddr(t), t.TempDir()
	f, err := InitCluster(t.Context(), InitConfig{
		Description: swarm.NodeDescription{Hostname: "first"}, Addr: addr, DataAddr: netip.MustParseAddrPort(addr).Addr(),
	})
	noError(t, err)
	k, err := certs.Create(filepath.Join(dir, "certs"), f.KeyPEM, f.CertPEM, f.RootPEM)
	noError(t, err)
	h := start(t, k, dir, addr)
	noError(t, h.raft.Bootstrap())
	_, err = h.raft.Propose(ctx(t), f.Batch)
	noError(t, err)
	return h
}

func (h *host) cluster() (c *store.Cluster) {
	h.store.View(func(v *store.View) { c = v.Cluster() })
	return c
}

func (h *host) node(id string) (n *store.Node) {
	h.store.View(func(v *store.View) { n = v.Node(id) })
	return n
}

func (h *host) nodes() (n int) {
	h.store.View(func(v *store.View) { n = len(v.Nodes()) })
	return n
}

func parse(t *testing.T, text string) certs.Token {
	t.Helper()
	token, err := certs.ParseToken(text)
	noError(t, err)
	return token
}

// current returns the description of a node with this version of meshd.
func current() swarm.NodeDescription { return store.WithVersion(swarm.NodeDescription{}, "0.1.0") }

// addManager adds a manager and makes it a voter.
func addManager(t *testing.T, at *host) *host {
	t.Helper()
	addr, dir := rpctest.FreeAddr(t), t.TempDir()
	j, err := Join(ctx(t), at.addr, parse(t, at.cluster().JoinTokens.Manager), Candidate{Description: current(), Addr: addr})
	noError(t, err)
	k, err := certs.Create(filepath.Join(dir, "certs"), j.KeyPEM, j.CertPEM, j.RootPEM)
	noError(t, err)
	h := start(t, k, dir, addr)
	eventually.True(t, "the new manager has a vote", func() bool { // on a busy machine, this may need several attempts
		noError(t, JoinRaft(ctx(t), h.client, at.addr, addr))
		return slices.ContainsFunc(at.raft.Members(), func(m consensus.Member) bool { return m.ID == h.id && m.Voter })
	})
	eventually.True(t, "the new manager knows the cluster", func() bool { return h.node(h.id) != nil })
	return h
}

// Docker's client sends a size of 24 even if the user did not set it.
func TestAddrPool(t *testing.T) {
	for _, tc := range []struct {
		pools    string
		size     uint32
		want     string
		wantSize uint32
	}{
		{"", 0, "[]", 0},
		{"", 24, "[]", 0},
		{"", 20, "[10.0.0.0/8]", 20},
		{"10.0.0.0/8", 24, "[10.0.0.0/8]", 24},
		{"192.168.0.0/16", 0, "[192.168.0.0/16]", 24},
	} {
		r := swarm.InitRequest{SubnetSize: tc.size}
		if tc.pools != "" {
			r.DefaultAddrPool = []netip.Prefix{netip.MustParsePrefix(tc.pools)}
		}
		if pools, size := addrPool(r); fmt.Sprint(pools) != tc.want || size != tc.wantSize {
			t.Errorf("%+v: %v %d", tc, pools, size)
		}
	}
}

func TestNewCluster(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	c := h.cluster()
	if c.ID == "" || c.ID == store.ClusterID || c.Spec.Name != "default" || c.SubnetSize != 0 || c.DataPathPort != 4789 ||
		len(c.DefaultAddrPool) != 0 || c.LastVNI != 4096 ||
		*c.Spec.Orchestration.TaskHistoryRetentionLimit != 5 || c.Spec.Dispatcher.HeartbeatPeriod != 5*time.Second ||
		c.Spec.CAConfig.NodeCertExpiry != 90*24*time.Hour || c.TLSInfo.TrustRoot != string(c.RootCert) {
		t.Errorf("cluster %+v", c)
	}
	if c.JoinTokens.Worker == c.JoinTokens.Manager {
		t.Error("both roles have the same token")
	}
	n := h.node(h.id)
	if n == nil || n.Spec.Role != swarm.NodeRoleManager || !strings.HasPrefix(h.addr, n.Status.Addr+":") || n.Hostname() != "first" ||
		n.ManagerStatus == nil || n.ManagerStatus.Addr != h.addr {
		t.Errorf("node %+v", n)
	}
	var in *store.Network
	h.store.View(func(v *store.View) { in = v.NetworkByName("ingress") })
	if in == nil || !in.Spec.Ingress || !in.Ready || in.VNI != 4096 ||
		in.IPAMOptions.Configs[0].Subnet.String() != "10.255.0.0/16" || in.IPAMOptions.Configs[0].Gateway.String() != "10.255.0.1" {
		t.Errorf("ingress %+v", in)
	}
	if in == nil || in.Spec.IPv6Enabled || len(in.IPAMOptions.Configs) != 1 {
		t.Errorf("ingress %+v on a machine without IPv6", in)
	}
	six, err := InitCluster(t.Context(), InitConfig{IPv6: true})
	noError(t, err)
	mesh := six.Batch.Changes[2].Object.(*store.Network)
	if c := mesh.IPAMOptions.Configs; !mesh.Spec.IPv6Enabled || len(c) != 2 || c[1].Subnet != ipam.UniqueLocalMesh(six.ClusterID) ||
		c[1].Gateway != c[1].Subnet.Addr().Next() || c[0].Subnet.String() != "10.255.0.0/16" {
		t.Errorf("ingress %+v on a machine with IPv6", mesh.IPAMOptions)
	}
	locked, err := InitCluster(t.Context(), InitConfig{Request: swarm.InitRequest{AutoLockManagers: true}})
	noError(t, err)
	if c := locked.Batch.Changes[0].Object.(*store.Cluster); c.UnlockKey == "" || !c.Spec.EncryptionConfig.AutoLockManagers {
		t.Error("a cluster with autolock has no unlock key")
	}
	for _, f := range []InitConfig{
		{Request: swarm.InitRequest{Spec: swarm.Spec{CAConfig: swarm.CAConfig{NodeCertExpiry: time.Minute}}}},
	} {
		if _, err := InitCluster(t.Context(), f); err == nil {
			t.Errorf("changed request: %+v", f.Request)
		}
	}
}

func TestTokens(t *testing.T) {
	t.Parallel()
	h, foreign := newCluster(t), newCluster(t)
	tokens := h.cluster().JoinTokens
	c := Candidate{Description: current(), Addr: "192.0.2.7:2377", DataAddr: netip.MustParseAddr("::ffff:192.0.2.8")}
	c.Description.Hostname = "w"

	j, err := Join(ctx(t), h.addr, parse(t, tokens.Worker), c)
	noError(t, err)
	n := h.node(j.NodeID)
	if n == nil || n.Spec.Role != swarm.NodeRoleWorker || n.Status.Addr != "192.0.2.7" || n.DataAddr != c.DataAddr.Unmap() ||
		n.Spec.Availability != swarm.NodeAvailabilityActive || n.Hostname() != "w" {
		t.Errorf("node %+v", n)
	}
	if len(j.Managers) != 1 || j.Managers[0].Addr != h.addr || j.ClusterID != h.cluster().ID || j.DataPathPort != 4789 {
		t.Errorf("joined %+v", j)
	}
	before := h.nodes()

	_, err = Join(ctx(t), h.addr, parse(t, foreign.cluster().JoinTokens.Worker), c)
	if !errors.Is(err, certs.ErrForeign) || !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), h.addr) ||
		!strings.Contains(err.Error(), "belongs to another cluster") {
		t.Errorf("token of another cluster: %v", err)
	}
	wrong := parse(t, tokens.Worker)
	wrong.Secret = strings.Repeat("0", len(wrong.Secret))
	refused := func(token certs.Token, what string) {
		_, err := Join(ctx(t), h.addr, token, c)
		if !errdefs.IsPermissionDenied(err) || err.Error() != "A valid join token is necessary to join this cluster" {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused(wrong, "wrong secret")
	noError(t, store.Transact(ctx(t), h.store, h.raft, func(tx *store.Tx) error {
		next, err := RotateTokens(tx.Cluster(), true, false)
		if err == nil {
			tx.Update(next)
		}
		return err
	}))
	refused(parse(t, tokens.Worker), "rotated token")
	if now := h.cluster().JoinTokens; now.Manager != tokens.Manager || now.Worker == tokens.Worker {
		t.Errorf("rotated the wrong token: %+v", now)
	}
	_, err = Join(ctx(t), rpctest.FreeAddr(t), parse(t, tokens.Worker), c)
	if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "cannot be reached") {
		t.Errorf("no manager at the address: %v", err)
	}
	if h.nodes() != before {
		t.Errorf("%d nodes after rejected joins, want %d", h.nodes(), before)
	}
	_, err = Join(ctx(t), h.addr, parse(t, h.cluster().JoinTokens.Worker), c)
	noError(t, err)
}

// A join is repeated with the same request after its answer was lost.
func TestRepeatedJoinCreatesOneNode(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	token := h.cluster().JoinTokens.Worker
	_, csr, err := certs.NewRequest()
	noError(t, err)
	client := rpc.NewJoinClient(parse(t, token))
	defer client.Close()
	var a, b joinReply
	in := joinRequest{Candidate: Candidate{Token: token, Description: current()}, CSR: csr}
	noError(t, client.Call(ctx(t), h.addr, pathJoin, in, &a))
	noError(t, client.Call(ctx(t), h.addr, pathJoin, in, &b))
	if a.NodeID != b.NodeID || h.nodes() != 2 {
		t.Errorf("%s, %s, %d nodes", a.NodeID, b.NodeID, h.nodes())
	}
	if n := a.Networks; len(n) != 1 || n[0].Name != "ingress" || n[0].Subnets[0].Prefix.String() != "10.255.0.0/16" {
		t.Errorf("networks in the reply: %+v", n)
	}
	in.Token = h.cluster().JoinTokens.Manager
	if err := client.Call(ctx(t), h.addr, pathJoin, in, &b); !errdefs.IsConflict(err) {
		t.Errorf("repeated join with another role: %v", err)
	}
	in.CSR = []byte("x")
	if err := client.Call(ctx(t), h.addr, pathJoin, in, &b); !errdefs.IsInvalidArgument(err) {
		t.Errorf("missing certificate request: %v", err)
	}
}

func TestManagersJoinRenewAndLeave(t *testing.T) {
	t.Parallel()
	first := newCluster(t)
	second := addManager(t, first)
	third := addManager(t, second) // through a follower
	noError(t, third.raft.Barrier(ctx(t)))
	if len(third.raft.Members()) != 3 || third.nodes() != 3 {
		t.Fatalf("members %+v, %d nodes", third.raft.Members(), third.nodes())
	}
	if s := third.node(second.id).ManagerStatus; s == nil || s.Addr != second.addr {
		t.Errorf("status of the second manager: %+v", s)
	}

	was := third.keeper.NotAfter()
	noError(t, Renew(ctx(t), third.client, first.addr, third.keeper))
	if third.keeper.Generation() != 1 || third.keeper.NotAfter().Before(was) {
		t.Error("the certificate was not renewed")
	}

	// One manager is down. Another one may leave only with force.
	second.down()
	if err := Leave(ctx(t), third.client, first.addr, false); !errdefs.IsFailedPrecondition(err) {
		t.Errorf("left although the quorum would be lost: %v", err)
	}
	if third.node(third.id).Spec.Role != swarm.NodeRoleManager {
		t.Error("the rejected request changed the node")
	}
	second = start(t, second.keeper, second.dir, second.addr)
	eventually.True(t, "the quorum is safe again", func() bool {
		rest, err := first.raft.Without(ctx(t), first.id)
		return err == nil && rest.Quorum()
	})

	// The leader handles its own request to leave.
	lead, rest := first, []*host{second, third}
	noError(t, Leave(ctx(t), lead.client, lead.addr, false))
	lead.down()
	for _, h := range rest {
		noError(t, h.raft.Barrier(ctx(t)))
		n := h.node(lead.id)
		if n.Spec.Role != swarm.NodeRoleWorker || n.ManagerStatus != nil || n.Status.State != swarm.NodeStateDown {
			t.Errorf("node that left: %+v", n)
		}
		if len(h.raft.Members()) != 2 {
			t.Errorf("members %+v", h.raft.Members())
		}
	}
}

// A node joins, cannot open its ports, and leaves again.
func TestNodeThatNeverStartedIsRemoved(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	for _, token := range []string{h.cluster().JoinTokens.Worker, h.cluster().JoinTokens.Manager} {
		j, err := Join(ctx(t), h.addr, parse(t, token), Candidate{Description: current()})
		noError(t, err)
		k, err := certs.Create(t.TempDir(), j.KeyPEM, j.CertPEM, j.RootPEM)
		noError(t, err)
		client := rpc.NewClient(k)
		noError(t, Leave(ctx(t), client, h.addr, true))
		client.Close()
		if h.nodes() != 1 {
			t.Errorf("%d nodes are listed, want one", h.nodes())
		}
	}
}

func TestRemovedNodeIsRefused(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	j, err := Join(ctx(t), h.addr, parse(t, h.cluster().JoinTokens.Worker), Candidate{Description: current()})
	noError(t, err)
	k, err := certs.Create(t.TempDir(), j.KeyPEM, j.CertPEM, j.RootPEM)
	noError(t, err)
	client := rpc.NewClient(k)
	defer client.Close()
	noError(t, Renew(ctx(t), client, h.addr, k))
	if err := JoinRaft(ctx(t), client, h.addr, "127.0.0.1:1"); !errdefs.IsPermissionDenied(err) {
		t.Errorf("worker joining raft: %v", err)
	}
	noError(t, store.Transact(ctx(t), h.store, h.raft, func(tx *store.Tx) error {
		next := *tx.Cluster()
		next.BlockedNodes = map[string]time.Time{j.NodeID: time.Now().Add(time.Hour)}
		tx.Update(&next)
		tx.Remove(tx.Node(j.NodeID))
		return nil
	}))
	if err := Renew(ctx(t), client, h.addr, k); !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "removed from the swarm") {
		t.Errorf("renewal by a removed node: %v", err)
	}
}

func TestDemotedManagersAreRemovedFromRaft(t *testing.T) {
	t.Parallel()
	first := newCluster(t)
	second := addManager(t, first)
	third := addManager(t, first)
	life, end := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- NewRoles(first.store, first.raft, slog.New(slog.DiscardHandler)).Run(life) }()
	noError(t, store.Transact(ctx(t), first.store, first.raft, func(tx *store.Tx) error {
		n := *tx.Node(third.id)
		n.Spec.Role = swarm.NodeRoleWorker
		tx.Update(&n)
		return nil
	}))
	eventually.True(t, "the demoted manager is out of raft", func() bool { return len(first.raft.Members()) == 2 })
	end()
	noError(t, <-done)
	// It gets a worker certificate after it has left raft.
	noError(t, Renew(ctx(t), third.client, second.addr, third.keeper))
	if r := third.keeper.Identity().Role; r != certs.RoleWorker {
		t.Errorf("role of the demoted manager: %s", r)
	}
}

func TestRecover(t *testing.T) {
	t.Parallel()
	first := newCluster(t)
	second := addManager(t, first)
	first.down()
	second.down()
	noError(t, consensus.ForceNewCluster(consensus.Config{
		Dir: filepath.Join(second.dir, "raft"), NodeID: second.id, Addr: second.addr,
	}))
	second = start(t, second.keeper, second.dir, second.addr)
	noError(t, second.raft.Barrier(ctx(t)))
	noError(t, Recover(ctx(t), second.store, second.raft, second.id))
	n := second.node(first.id)
	if n.Spec.Role != swarm.NodeRoleWorker || n.ManagerStatus != nil || second.node(second.id).Spec.Role != swarm.NodeRoleManager {
		t.Errorf("after the recovery: %+v", n)
	}
	blocked := false
	if second.store.View(func(v *store.View) { blocked = v.Blocked(first.id) }); !blocked {
		t.Error("the lost manager is not blocked")
	}
	if err := Renew(ctx(t), first.client, second.addr, first.keeper); !errdefs.IsPermissionDenied(err) {
		t.Errorf("request of the lost manager: %v", err)
	}
}

// Ansible compares the labels with those that it has given.
func TestNewClusterLimitsLogsWithoutALabel(t *testing.T) {
	f, err := InitCluster(ctx(t), InitConfig{})
	noError(t, err)
	if c := f.Batch.Changes[0].Object.(*store.Cluster); len(c.Spec.Labels) > 0 || c.LogLimit() != "500m" {
		t.Errorf("labels %v, and the limit %q", c.Spec.Labels, c.LogLimit())
	}
}
