package meshd

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/doctor/portcheck"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/meshd/features/floating"
	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/meshd/features/web"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/meshd/problems/conditions"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// workerRoutes returns the routes of the control port that workers may call, too. A demoted manager can still call them. Before you add a
// route here, check that a worker may call it.
func workerRoutes() []string {
	return []string{
		"/v1/join", "/v1/leave", "/v1/renew", "/v1/trust", portcheck.Path, "/v1/call-at", "/v1/clone", "/v1/witness", "/v1/locate",
		protocol.PathSession, protocol.PathStatus, protocol.PathAcks, protocol.PathWitness,
		protocol.PathDrained, protocol.PathAttach, protocol.PathAttached, protocol.PathLeases, protocol.PathVolumes, protocol.PathImages,
		protocol.PathServers, composeapi.PathDeployed,
		message.PathWatch, message.PathWrite, message.PathLock, web.SecretsPath,
		credentials.Path, floating.PathAddresses, conditions.Path, demand.WakePath,
	}
}

// awaitLeader waits until there is a leader, and returns it.
func (s *simulation) awaitLeader() *simNode {
	s.Helper()
	for range 60 {
		if lead := s.leader(); lead != nil {
			return lead
		}
		<-time.After(time.Second)
	}
	s.Fatal("there is no leader")
	return nil
}

// setRole changes a node's role as the API does, and waits until all managers have the change.
func (s *simulation) setRole(n *simNode, role swarm.NodeRole) {
	s.Helper()
	m := s.awaitLeader().control()
	s.must(store.Transact(s.ctx(), m.Store(), m, func(tx *store.Tx) error {
		next := *tx.Node(n.id)
		next.Spec.Role = role
		tx.Update(&next)
		return nil
	}))
	s.untilExcept(n, fmt.Sprintf("%s is a %s", n.name, role), func(v *store.View) error {
		if got := v.Node(n.id).Spec.Role; got != role {
			return fmt.Errorf("it is a %s", got)
		}
		return nil
	})
}

// promote makes a node a manager. As in the daemon, it starts without raft's files.
func (s *simulation) promote(n *simNode) {
	s.Helper()
	if n.isUp() {
		n.stop()
	}
	s.setRole(n, swarm.NodeRoleManager)
	client := rpc.NewClient(n.keeper).Over(s.network.Host(n.name))
	defer client.Close()
	lead := s.awaitLeader().addr.String()
	s.must(admission.Renew(s.ctx(), client, lead, n.keeper))
	s.must(os.RemoveAll(filepath.Join(n.dir, "raft")))
	n.start()
	s.must(admission.JoinRaft(s.ctx(), client, lead, n.addr.String()))
	s.awaitMember(n, true)
}

func (s *simulation) awaitMember(n *simNode, want bool) {
	s.Helper()
	for range 60 {
		members := s.awaitLeader().control().Members()
		if want == slices.ContainsFunc(members, func(m consensus.Member) bool { return m.ID == n.id && m.Voter }) {
			return
		}
		<-time.After(time.Second)
	}
	s.Fatalf("%s: timeout waiting for raft membership %t", n.name, want)
}

// dialRaft connects to a manager's raft with the certificate of another node.
func (s *simulation) dialRaft(from *simNode, to *simNode) net.Conn {
	s.Helper()
	client := rpc.NewClient(from.keeper).Over(s.network.Host(from.name))
	c, _, err := client.DialRaft(s.ctx(), to.addr.String())
	s.must(err)
	return c
}

// cut fails the test if the peer does not close the connection within two seconds.
func (s *simulation) cut(what string, c net.Conn) {
	s.Helper()
	defer c.Close()
	if c.SetReadDeadline(time.Now().Add(2*time.Second)) != nil {
		return // already closed
	}
	_, err := c.Read(make([]byte, 1))
	if e, ok := err.(net.Error); err == nil || ok && e.Timeout() { //nolint:errorlint // a deadline is not wrapped
		s.Errorf("%s stays open: %v", what, err)
	}
}

// TestDemotedManagersCertificate calls all routes as a demoted manager with its old certificate.
func TestDemotedManagersCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 1, 3, 1)
		defer s.close()
		former := s.nodes[2]
		former.stop()
		client := rpc.NewClient(former.keeper).Over(s.network.Host(former.name))
		defer client.Close()
		others := s.nodes[:2]
		var before []net.Conn
		for _, n := range others {
			before = append(before, s.dialRaft(former, n))
		}

		s.setRole(former, swarm.NodeRoleWorker)
		s.awaitMember(former, false)
		for i, n := range others {
			s.cut("an earlier connection to raft of "+n.name, before[i])
			s.cut("a connection to raft of "+n.name, s.dialRaft(former, n))
			for path, roles := range n.control().Routes() {
				if slices.Contains(workerRoutes(), path) {
					continue
				}
				if !slices.Equal(roles, []certs.Role{certs.RoleManager}) {
					t.Errorf("%s is open to %v; see workerRoutes", path, roles)
				}
				if err := client.Call(s.ctx(), n.addr.String(), path, nil, nil); !errdefs.IsPermissionDenied(err) {
					t.Errorf("%s of %s answers a demoted manager: %v", path, n.name, err)
				}
			}
		}

		s.promote(former)
		m := former.control()
		_, err := m.Propose(s.ctx(), store.Batch{Time: time.Now()})
		s.must(err)
		s.must(m.Barrier(s.ctx()))
		s.same()
	})
}

// TestManagerThatMissedPromotions starts a manager that knows the current leader only as a worker. It must accept the leader's
// connections, since it needs them to catch up.
func TestManagerThatMissedPromotions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 1, 3, 1)
		defer s.close()
		replaced, late, promoted := s.nodes[1], s.nodes[2], s.nodes[3]
		late.crash()
		s.promote(promoted)
		s.setRole(replaced, swarm.NodeRoleWorker)
		s.awaitMember(replaced, false)
		replaced.stop()
		if lead := s.awaitLeader(); lead != promoted {
			s.must(lead.control().TransferLeadership(s.ctx())) // only the promoted manager can take over
		}
		<-time.After(5 * time.Second)
		if !promoted.control().IsLeader() {
			t.Fatal("the promoted manager is not the leader")
		}
		late.start()
		want := promoted.control().Store().Changed()
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		s.must(late.control().Store().Await(ctx, func(v *store.View) bool { return v.Changed() >= want }))
	})
}
