package admission

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// publishing returns a service that publishes a port.
func publishing(port uint32, protocol network.IPProtocol) *store.Service {
	s := &store.Service{}
	s.ID, s.Spec.Name = store.NewID(), "web"
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: port, TargetPort: 80, Protocol: protocol}}}
	return s
}

// The routing mesh would intercept the packets for the new manager's port, but the manager would still count toward the quorum.
func TestManagersDoNotGetPortsOfServices(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	noError(t, store.Transact(ctx(t), h.store, h.raft, func(tx *store.Tx) error {
		tx.Create(publishing(8080, ""))
		return nil
	}))
	const taken, free = "127.0.0.1:8080", "127.0.0.1:8081"
	refused := func(what string, err error) {
		t.Helper()
		if !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "service web publishes port 8080") {
			t.Errorf("%s: %v", what, err)
		}
	}
	tokens := h.cluster().JoinTokens
	_, err := Join(ctx(t), h.addr, parse(t, tokens.Manager), Candidate{Description: current(), Addr: taken})
	refused("join as a manager", err)
	if h.nodes() != 1 {
		t.Errorf("there are %d nodes, want one", h.nodes())
	}
	_, err = Join(ctx(t), h.addr, parse(t, tokens.Worker), Candidate{Description: current(), Addr: taken}) // workers do not listen
	noError(t, err)

	j, err := Join(ctx(t), h.addr, parse(t, tokens.Manager), Candidate{Description: current(), Addr: free})
	noError(t, err)
	k, err := certs.Create(t.TempDir(), j.KeyPEM, j.CertPEM, j.RootPEM)
	noError(t, err)
	client := rpc.NewClient(k)
	defer client.Close()
	refused("a promoted worker", JoinRaft(ctx(t), client, h.addr, taken))
}

func TestCheckControlPort(t *testing.T) {
	updated := publishing(8080, "")
	updated.PreviousSpec = &swarm.ServiceSpec{EndpointSpec: updated.Spec.EndpointSpec}
	updated.Spec.EndpointSpec = nil
	pausing := *updated
	pausing.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating}
	failing := pausing
	failing.Spec.UpdateConfig = &swarm.UpdateConfig{FailureAction: swarm.UpdateFailureActionRollback}
	allocated := publishing(0, "")
	allocated.Endpoint.Ports = []swarm.PortConfig{{PublishedPort: 8080, Protocol: "tcp"}}
	for name, c := range map[string]struct {
		service *store.Service
		taken   bool
	}{
		"published":                  {publishing(8080, "tcp"), true},
		"chosen by the allocator":    {allocated, true},
		"published if update fails":  {&failing, true},
		"a failed update is paused":  {&pausing, false},
		"published before an update": {updated, false},
		"another port":               {publishing(8081, "tcp"), false},
		"udp":                        {publishing(8080, "udp"), false},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := backedUp(t)
			noError(t, store.Transact(ctx(t), s, s.Local(), func(tx *store.Tx) error {
				tx.Create(c.service)
				return nil
			}))
			s.View(func(v *store.View) {
				for _, addr := range []string{"192.0.2.1:8080", "[2001:db8::1]:8080"} {
					if err := CheckControlPort(v, addr); (err != nil) != c.taken {
						t.Errorf("%s: %v", addr, err)
					}
				}
			})
			_, err := Restore(ctx(t), RestoreConfig{Store: s, Addr: "192.0.2.9:8080", DataAddr: netip.MustParseAddr("192.0.2.9")})
			if (err != nil) != c.taken {
				t.Errorf("restore: %v", err)
			}
		})
	}
}
