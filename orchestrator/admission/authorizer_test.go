package admission

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// peers simulates the raft state of manager "self", whose store may be out of date.
type peers struct {
	members []string
	leader  string
	// index and made are the index and the time of the newest log entry.
	index uint64
	made  time.Time
	// catchUp is called by Barrier. If it is nil, Barrier fails.
	catchUp func()
}

func (p *peers) Members() (out []consensus.Member) {
	for _, id := range p.members {
		out = append(out, consensus.Member{ID: id, Voter: true})
	}
	return out
}

func (p *peers) Leader() (id, addr string) { return p.leader, p.leader }

func (p *peers) LastContact() time.Time { return time.Time{} }

func (p *peers) LastEntry() (uint64, time.Time) { return p.index, p.made }

func (p *peers) Barrier(context.Context) error {
	if p.catchUp == nil {
		return errors.New("no leader")
	}
	p.catchUp()
	return nil
}

// roleStore returns a store in which node "x" has had the role since index. If role is empty,
// there is no such node.
func roleStore(t *testing.T, index uint64, at time.Time, role swarm.NodeRole) *store.Store {
	t.Helper()
	s := store.New()
	b := store.Batch{Time: at, Changes: []store.Change{{Action: store.Create, Kind: store.KindCluster, Key: store.ClusterID, Object: &store.Cluster{}}}}
	if role != "" {
		n := &store.Node{}
		n.ID, n.Spec.Role = "x", role
		b.Changes = append(b.Changes, store.Change{Action: store.Create, Kind: store.KindNode, Key: n.ID, Object: n})
	}
	noError(t, s.Apply(index, b))
	return s
}

// managerCert returns a certificate of "x". With version 0, it is like one of an earlier version
// of meshd.
func managerCert(t *testing.T, ca *certs.CA, version uint64) *x509.Certificate {
	t.Helper()
	_, csr, err := certs.NewRequest()
	noError(t, err)
	text, err := ca.SignVersion(csr, certs.Identity{NodeID: "x", ClusterID: "c", Role: certs.RoleManager}, 0, version)
	noError(t, err)
	block, _ := pem.Decode(text)
	c, err := x509.ParseCertificate(block.Bytes)
	noError(t, err)
	return c
}

func TestCheckRaft(t *testing.T) {
	ca, err := certs.NewCA()
	noError(t, err)
	now := time.Now()
	worker, manager := swarm.NodeRoleWorker, swarm.NodeRoleManager
	for _, c := range []struct {
		name    string
		role    swarm.NodeRole // role of x in the store, which is at index 10
		made    time.Time      // time of the newest log entry, which has index 15
		members []string
		leader  string
		version uint64 // role version in the certificate
		ok      bool
	}{
		{"a manager", manager, now, []string{"self", "y"}, "y", 10, true},
		{"a demoted member hands over", worker, now, []string{"self", "y", "x"}, "x", 5, true},
		{"demoted, no leader", worker, now, []string{"self", "y"}, "", 5, false},
		{"demoted by an entry that is not in the store yet", "", now, []string{"self", "y"}, "", 12, false},
		{"promoted while this manager was down", worker, now, []string{"self", "y"}, "", 20, true},
		{"promoted, and the leader", worker, now, []string{"self", "y"}, "x", 20, true},
		{"joined while this manager was down", "", now, []string{"self", "y"}, "", 20, true},
		{"removed", "", now, []string{"self", "y"}, "", 5, false},
		{"not known to a cluster of one", "", now, []string{"self"}, "", 20, false},
		{"listed in a cluster of one that was recovered", manager, now, []string{"self"}, "", 5, false},
		{"earlier version, promoted while this manager was down", worker, now.Add(-time.Minute), []string{"self", "y"}, "", 0, true},
		{"earlier version, demoted long after the certificate", worker, now.Add(3 * time.Hour), []string{"self", "y"}, "", 0, false},
		{"recovered cluster, certificate of the former one", "", now.Add(3 * time.Hour), []string{"self", "y"}, "", 20, false},
	} {
		raft := &peers{members: c.members, leader: c.leader, index: 15, made: c.made}
		r := NewAuthorizer(AuthorizerConfig{Store: roleStore(t, 10, now, c.role), Raft: raft, Self: "self"})
		if err := r.CheckRaft(t.Context(), managerCert(t, ca, c.version)); (err == nil) != c.ok {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// TestCheckRaftAsksTheLeader checks nodes that only another leader knows.
func TestCheckRaftAsksTheLeader(t *testing.T) {
	ca, err := certs.NewCA()
	noError(t, err)
	p := &peers{members: []string{"self", "y"}, leader: "y", index: 10, catchUp: func() {}}
	r := NewAuthorizer(AuthorizerConfig{Store: roleStore(t, 10, time.Now(), swarm.NodeRoleWorker), Raft: p, Self: "self"})
	if err := r.CheckRaft(t.Context(), managerCert(t, ca, 20)); !errdefs.IsPermissionDenied(err) {
		t.Errorf("not a manager after a barrier: %v", err)
	}
	p.catchUp = func() { p.members = append(p.members, "x") }
	if err := r.CheckRaft(t.Context(), managerCert(t, ca, 20)); err != nil {
		t.Errorf("a member after a barrier: %v", err)
	}
}

// TestCheckRaftOfNewManager checks a manager without a log. It knows only the managers that it
// was told about.
func TestCheckRaftOfNewManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := certs.NewCA()
		noError(t, err)
		c := managerCert(t, ca, 20)
		for id, ok := range map[string]bool{"x": true, "y": false} {
			r := NewAuthorizer(AuthorizerConfig{Store: store.New(), Raft: &peers{}, Self: "self", Managers: []swarm.Peer{{NodeID: id}}})
			if err := r.CheckRaft(t.Context(), c); (err == nil) != ok {
				t.Errorf("x connects, and %s is known: %v", id, err)
			}
			time.Sleep(leaderTimeout + time.Second) // the known managers may no longer exist
			if err := r.CheckRaft(t.Context(), c); err != nil {
				t.Errorf("x connects after a while without a leader: %v", err)
			}
		}
	})
}

func TestCheckManager(t *testing.T) {
	s := roleStore(t, 10, time.Now(), swarm.NodeRoleWorker)
	p := &peers{}
	r := NewAuthorizer(AuthorizerConfig{Store: s, Raft: p, Self: "self"})
	if err := r.CheckManager(t.Context(), "x"); !errors.Is(err, rpc.ErrTryAnother) {
		t.Errorf("without a leader: %v", err)
	}
	p.catchUp = func() {}
	if err := r.CheckManager(t.Context(), "x"); !errdefs.IsPermissionDenied(err) {
		t.Errorf("a worker: %v", err)
	}
	p.catchUp = func() { // the promotion arrives
		var n store.Node
		s.View(func(v *store.View) { n = *v.Node("x") })
		n.Spec.Role = swarm.NodeRoleManager
		noError(t, s.Apply(11, store.Batch{Changes: []store.Change{{Action: store.Update, Kind: store.KindNode, Key: "x", Base: 10, Object: &n}}}))
	}
	if err := r.CheckManager(t.Context(), "x"); err != nil {
		t.Errorf("promoted a moment ago: %v", err)
	}
	r.SetExclusive(true)
	p.catchUp = func() {}
	if err := r.CheckManager(t.Context(), "x"); !errdefs.IsPermissionDenied(err) {
		t.Errorf("during a recovery: %v", err)
	}
}
