package meshd

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// raceQuota is the limit of tasks in the clusters of racers.
const raceQuota = 10

// racer sends pairs of requests that exclude each other, at the same moment and through any managers.
type racer struct {
	*simulation
	rng   *rand.Rand
	round int
	// decided counts the races of each kind that one request has won.
	decided map[string]int
}

// request is a call of the API.
type request struct {
	method, path string
	body         any
}

// A race prepares the objects of a round and returns the two requests. They may refer to objects that could not be created.
type race struct {
	kind    string
	prepare func(r *racer, name string) (a, b request)
}

func races() []race {
	return []race{
		{"secret", func(r *racer, name string) (a, b request) {
			id := r.create("/secrets/create", swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte("x")})
			return createIdle(name+"a", func(s *swarm.ServiceSpec) {
				file := &swarm.SecretReferenceFileTarget{Name: "s", UID: "0", GID: "0"}
				s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: id, SecretName: name, File: file}}
			}), request{http.MethodDelete, "/secrets/" + name, nil}
		}},
		{"config", func(r *racer, name string) (a, b request) {
			id := r.create("/configs/create", swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte("x")})
			return createIdle(name+"a", func(s *swarm.ServiceSpec) {
				file := &swarm.ConfigReferenceFileTarget{Name: "c", UID: "0", GID: "0"}
				s.TaskTemplate.ContainerSpec.Configs = []*swarm.ConfigReference{{ConfigID: id, ConfigName: name, File: file}}
			}), request{http.MethodDelete, "/configs/" + name, nil}
		}},
		{"network", func(r *racer, name string) (a, b request) {
			r.create("/networks/create", network.CreateRequest{Name: name, Driver: "overlay"})
			return createIdle(name+"a", onNetwork(name)), request{http.MethodDelete, "/networks/" + name, nil}
		}},
		{"port", func(r *racer, name string) (a, b request) {
			return twoServices(name, func(s *swarm.ServiceSpec) {
				s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: uint32(9000 + r.round)}}}
			})
		}},
		{"host name", func(_ *racer, name string) (a, b request) {
			return twoServices(name, func(s *swarm.ServiceSpec) {
				s.Labels = map[string]string{"mesh.http.host": name + ".example.com", "mesh.http.port": "80"}
			})
		}},
		{"subnet", func(r *racer, name string) (a, b request) {
			return r.fixedNetwork(name + "a"), r.fixedNetwork(name + "b")
		}},
		{"virtual IP", func(r *racer, name string) (a, b request) {
			r.create("/networks/create", r.fixedNetwork(name).body)
			return twoServices(name, func(s *swarm.ServiceSpec) {
				onNetwork(name)(s)
				s.Labels = map[string]string{label.VIP: fmt.Sprintf("10.%d.%d.50", 100+r.round/256, r.round%256)}
			})
		}},
		{"quota", func(_ *racer, name string) (a, b request) {
			return twoServices(name, func(s *swarm.ServiceSpec) {
				*s.Mode.Replicated.Replicas = raceQuota/2 + 1
			})
		}},
	}
}

// createIdle returns the request for a service that has no replicas unless edit gives it some.
func createIdle(name string, edit func(*swarm.ServiceSpec)) request {
	s := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}}
	s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "image"}
	s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64)}
	edit(&s)
	return request{http.MethodPost, "/services/create", s}
}

func twoServices(name string, edit func(*swarm.ServiceSpec)) (a, b request) {
	return createIdle(name+"a", edit), createIdle(name+"b", edit)
}

func onNetwork(name string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: name}} }
}

// fixedNetwork returns the request for a network with the subnet of this round.
func (r *racer) fixedNetwork(name string) request {
	subnet := netip.MustParsePrefix(fmt.Sprintf("10.%d.%d.0/24", 100+r.round/256, r.round%256))
	ipam := &network.IPAM{Config: []network.IPAMConfig{{Subnet: subnet}}}
	return request{http.MethodPost, "/networks/create", network.CreateRequest{Name: name, Driver: "overlay", IPAM: ipam}}
}

// newRacer sets the limit of tasks, so the cluster must be healthy.
func (s *simulation) newRacer() *racer {
	var c swarm.Swarm
	s.nodes[0].call(s.ctx(), http.MethodGet, "/swarm", nil, &c)
	c.Spec.Labels = map[string]string{label.MaxTasks: fmt.Sprint(raceQuota)}
	status, text := s.nodes[0].call(s.ctx(), http.MethodPost, fmt.Sprint("/swarm/update?version=", c.Version.Index), c.Spec, nil)
	if status != http.StatusOK {
		s.Fatalf("cannot limit the tasks: %s", text)
	}
	return &racer{simulation: s, rng: rand.New(rand.NewPCG(s.rng.Uint64(), 5)), decided: map[string]int{}}
}

func (r *racer) via() *simNode { return r.nodes[r.rng.IntN(len(r.nodes))] }

// send reports whether a request has succeeded.
func (q request) send(via *simNode, out any) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	status, _ := via.call(ctx, q.method, q.path, q.body, out)
	return status/100 == 2
}

// create returns the ID of a new object, or "" if the request has failed.
func (r *racer) create(path string, body any) string {
	var created struct{ ID string }
	request{http.MethodPost, path, body}.send(r.via(), &created)
	return created.ID
}

// run runs one race. It removes its services, so that the next one has the whole quota.
func (r *racer) run(c race) {
	r.round++
	name := fmt.Sprint("race", r.round)
	a, b := c.prepare(r, name)
	var won [2]bool
	var both sync.WaitGroup
	for i, q := range []request{a, b} {
		via, delay := r.via(), time.Duration(r.rng.IntN(3))*time.Millisecond
		both.Go(func() {
			<-time.After(delay)
			won[i] = q.send(via, nil)
		})
	}
	both.Wait()
	switch {
	case won[0] && won[1]:
		r.Errorf("round %d: two requests for the same %s have both succeeded", r.round, c.kind)
	case won[0] || won[1]:
		r.decided[c.kind]++
	}
	r.check()
	for _, side := range []string{"a", "b"} {
		request{http.MethodDelete, "/services/" + name + side, nil}.send(r.via(), nil)
	}
}

func TestOneOfTwoConflictingRequestsSucceeds(t *testing.T) {
	const rounds = 6
	for _, managers := range []int{1, 3} {
		t.Run(fmt.Sprint("managers=", managers), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSimulation(t, *simSeed, managers, 0)
				defer s.close()
				r := s.newRacer()
				for _, c := range races() {
					for range rounds {
						r.run(c)
					}
					if r.decided[c.kind] != rounds {
						t.Errorf("%d of %d races for a %s have one winner", r.decided[c.kind], rounds, c.kind)
					}
				}
			})
		})
	}
}

// Each of these requests reads all services, so all conflict with each other and with the allocator.
func TestManyConflictingRequestsAllSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, *simSeed, 3, 0)
		defer s.close()
		var clients sync.WaitGroup
		for i := range 90 {
			q := createIdle(fmt.Sprint("s", i), func(s *swarm.ServiceSpec) {
				s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: uint32(9000 + i)}}}
			})
			clients.Go(func() {
				if status, text := s.nodes[i%3].call(s.ctx(), q.method, q.path, q.body, nil); status != http.StatusCreated {
					t.Errorf("service %d: %d %s", i, status, text)
				}
			})
		}
		clients.Wait()
	})
}

// Versions up to 0.7 stored both of two conflicting requests.
func TestStoredConflictsAreRepairedByUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, *simSeed, 1, 0)
		defer s.close()
		r, n := s.newRacer(), s.nodes[0]
		// update returns the status of an update of a service.
		update := func(name string, edit func(*swarm.ServiceSpec)) int {
			var service swarm.Service
			n.call(s.ctx(), http.MethodGet, "/services/"+name, nil, &service)
			edit(&service.Spec)
			path := fmt.Sprint("/services/", name, "/update?version=", service.Version.Index)
			status, text := n.call(s.ctx(), http.MethodPost, path, service.Spec, nil)
			t.Log(name, status, text)
			return status
		}
		scale := func(s *swarm.ServiceSpec) { *s.Mode.Replicated.Replicas = 1 }
		r.create("/networks/create", network.CreateRequest{Name: "spare", Driver: "overlay"})
		for _, c := range races() {
			r.round++
			name := fmt.Sprint("race", r.round)
			a, b := c.prepare(r, name)
			if c.kind == "subnet" { // the allocator gives it to one network only
				continue
			}
			r.create(a.path, a.body)
			broken := r.force(name, b)
			if c.kind == "port" && (update(name+"a", scale) != http.StatusOK || update(name+"b", scale) != http.StatusOK) {
				t.Error("services with the same port cannot be scaled")
			}
			if c.kind == "network" && update(broken, scale) != http.StatusBadRequest {
				t.Error("a service has lost its only network without an error")
			}
			status := update(broken, func(s *swarm.ServiceSpec) {
				scale(s)
				s.Labels, s.EndpointSpec, s.TaskTemplate.ContainerSpec = nil, nil, &swarm.ContainerSpec{Image: "image"}
				s.TaskTemplate.Networks = append(s.TaskTemplate.Networks, swarm.NetworkAttachmentConfig{Target: "spare"})
			})
			if status != http.StatusOK || update(name+"a", scale) != http.StatusOK {
				t.Fatalf("a conflict over a %s cannot be repaired", c.kind)
			}
			s.until("the repaired services run", s.settled)
			s.check()
			for _, side := range []string{"a", "b"} {
				request{http.MethodDelete, "/services/" + name + side, nil}.send(n, nil)
			}
		}
	})
}

// force stores the loser of a race without any check, and returns the name of the service that needs a repair.
func (r *racer) force(name string, loser request) (broken string) {
	m := r.nodes[0].control()
	r.must(store.Transact(r.ctx(), m.Store(), m, func(tx *store.Tx) error {
		winner := tx.ServiceByName(name + "a").Spec.TaskTemplate
		broken = name + "a"
		switch c := winner.ContainerSpec; {
		case loser.method == http.MethodPost:
			spec := loser.body.(swarm.ServiceSpec)
			spec.TaskTemplate, broken = winner, spec.Name
			admitAll := func(*store.View, *swarm.ServiceSpec, *store.Service) error { return nil }
			return deploy.Change{Spec: spec}.Create(tx, store.NewID(), admitAll, time.Now())
		case len(c.Secrets) > 0:
			tx.Remove(tx.Secret(c.Secrets[0].SecretID))
		case len(c.Configs) > 0:
			tx.Remove(tx.Config(c.Configs[0].ConfigID))
		default:
			tx.Remove(tx.NetworkByName(name))
		}
		return nil
	}))
	return broken
}
