package admission

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/test/support/eventually"
)

// otherProposer replaces the proposer of a manager's raft.
type otherProposer struct {
	Raft
	proposer store.Proposer
}

func (o otherProposer) Propose(ctx context.Context, b store.Batch) (uint64, error) {
	return o.proposer.Propose(ctx, b)
}

// Two managers accept machines with the same hostname at the same time.
func TestConcurrentJoinsWithSameHostname(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	server := func(p store.Proposer) *Server { return New(Config{Store: h.store, Raft: otherProposer{h.raft, p}}) }
	machine := func(id string) *store.Node {
		return newNode(id, swarm.NodeRoleWorker, Candidate{Description: swarm.NodeDescription{Hostname: "web"}}, swarm.TLSInfo{})
	}
	late := server(storetest.Interrupted(h.raft, func() { noError(t, server(h.raft).createNode(ctx(t), machine("early"))) }))
	noError(t, late.createNode(ctx(t), machine("late")))
	if h.node("early").HostnameTaken() || !h.node("late").HostnameTaken() {
		t.Errorf("hostnames %q and %q", h.node("early").Description.Hostname, h.node("late").Description.Hostname)
	}
}

// A cluster with as many networks as it may have still lets machines join.
func TestJoinWithManyNetworks(t *testing.T) {
	h := store.New()
	noError(t, store.Transact(t.Context(), h, h.Local(), func(tx *store.Tx) error {
		for i := range limits.Networks {
			n := &store.Network{Ready: true}
			n.ID, n.Spec.Name = store.NewID(), fmt.Sprintf("%063d", i)
			n.IPAMOptions = &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{
				{Subnet: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), 0}), 24)},
				{Subnet: netip.PrefixFrom(netip.AddrFrom16([16]byte{0: 0xfd, 1: 0x12, 2: 0x34, 3: 0x56, 4: 0x78, 5: 0x9a, 6: byte(i >> 8), 7: byte(i)}), 64)},
			}}
			tx.Create(n)
		}
		return nil
	}))
	w, server := httptest.NewRecorder(), New(Config{Store: h})
	rpc.Reply(w, joinReply{RootPEM: make([]byte, 64<<10), Networks: server.networksFor(t.Context())})
	var reply joinReply
	if err := json.Unmarshal(w.Body.Bytes(), &reply); err != nil || w.Code != http.StatusOK {
		t.Fatalf("%d %.200s: %v", w.Code, w.Body, err)
	}
	if len(reply.Networks) < limits.Networks/4 {
		t.Errorf("the machine hears of %d networks only", len(reply.Networks))
	}

	// Machines that do not read their answers must not fill the manager's memory.
	reading, done := context.WithCancel(t.Context())
	for range maxLongLists - 1 {
		server.networksFor(reading)
	}
	if n := len(server.networksFor(reading)); n > 0 {
		t.Errorf("one more answer has %d networks", n)
	}
	done()
	eventually.True(t, "networks after the others have read their answers", func() bool { return len(server.networksFor(t.Context())) > 0 })
}
