package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestSizeLimits(t *testing.T) {
	r := apitest.New(t)
	large := map[string]string{"a": strings.Repeat("x", limits.Labels)}
	const text = "Labels take 262145 bytes, at most 262144 are allowed"
	for _, kind := range []string{"secret", "config"} {
		spec := swarm.SecretSpec{Annotations: swarm.Annotations{Name: "key", Labels: large}, Data: []byte("x")}
		r.Do("POST", "/"+kind+"s/create", spec).Want(400, text)
		spec.Labels = nil
		r.Do("POST", "/"+kind+"s/create", spec).Want(201, "")
		s := apitest.Decode[swarm.Secret](r.Do("GET", "/"+kind+"s/key", nil).Want(200, ""))
		s.Spec.Labels = large
		r.Do("POST", fmt.Sprintf("/%ss/key/update?version=%d", kind, s.Version.Index), s.Spec).Want(400, text)
	}
	node := apitest.Decode[swarm.Node](r.Do("GET", "/nodes/node2id", nil).Want(200, ""))
	node.Spec.Labels = large
	r.Do("POST", fmt.Sprintf("/nodes/node2id/update?version=%d", node.Version.Index), node.Spec).Want(400, text)
	c := apitest.Decode[swarm.Swarm](r.Do("GET", "/swarm", nil).Want(200, ""))
	c.Spec.Labels = large
	r.Do("POST", fmt.Sprintf("/swarm/update?version=%d", c.Version.Index), c.Spec).Want(400, text)
	for want, change := range map[string]func(*swarm.Spec){
		"LogDriver takes 16385 bytes": func(s *swarm.Spec) {
			s.TaskDefaults.LogDriver = &swarm.Driver{Name: strings.Repeat("x", limits.LogDriver+1)}
		},
		"TaskDefaults: LogDriver":      func(s *swarm.Spec) { s.TaskDefaults.LogDriver = &swarm.Driver{Name: "json\x1b[2J"} },
		"external CA must not be null": func(s *swarm.Spec) { s.CAConfig.ExternalCAs = []*swarm.ExternalCA{nil} },
	} {
		spec := apitest.Decode[swarm.Swarm](r.Do("GET", "/swarm", nil).Want(200, "")).Spec
		change(&spec)
		r.Do("POST", fmt.Sprintf("/swarm/update?version=%d", c.Version.Index), spec).Want(400, want)
	}

	net := network.CreateRequest{Name: "front", Driver: "overlay", Labels: large}
	r.Do("POST", "/networks/create", net).Want(400, text)
	net.Labels, net.IPAM = nil, &network.IPAM{Options: large}
	r.Do("POST", "/networks/create", net).Want(400, "IPAM: Options take 262145 bytes")
	local := network.CreateRequest{Name: "lan", Driver: "bridge", Scope: "swarm", Options: map[string]string{"a": strings.Repeat("x", limits.LocalNetwork)}}
	r.Do("POST", "/networks/create", local).Want(400, "labels and options take 16385 bytes, at most 16384 are allowed")
	net.IPAM = &network.IPAM{}
	for i := range limits.Subnets + 1 {
		net.IPAM.Config = append(net.IPAM.Config, network.IPAMConfig{Subnet: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), 0}), 24)})
	}
	r.Do("POST", "/networks/create", net).Want(400, "IPAM: subnets: there are 257, at most 256 are allowed")
}

func TestObjectCountLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("stores 40,000 objects")
	}
	r := apitest.New(t)
	var services, configs []store.Object
	for i := range limits.Services {
		s, c := &store.Service{}, &store.Config{}
		s.ID, s.Spec.Name = fmt.Sprint("s", i), fmt.Sprint("s", i)
		c.ID, c.Spec.Name = fmt.Sprint("c", i), fmt.Sprint("c", i)
		services, configs = append(services, s), append(configs, c)
	}
	r.Create(services...)
	r.Create(configs[:limits.Configs]...)
	r.Do("POST", "/services/create", spectest.Web).Want(409, "the swarm has 20000 services, at most 20000 are allowed")
	r.Do("DELETE", "/services/s7", nil).Want(200, "")
	r.Do("POST", "/services/create", spectest.Web).Want(201, "")
	r.Do("POST", "/configs/create", `{"Name":"key","Data":"eA=="}`).Want(409, "the swarm has 20000 configs")
}

// TestLargestServiceFitsLogEntry checks that an update of the largest service that the API accepts fits into one
// entry of the raft log.
func TestLargestServiceFitsLogEntry(t *testing.T) {
	r := apitest.New(t)
	s := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}}
	s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "nginx"}
	for i := range 4 {
		s.TaskTemplate.ContainerSpec.Env = append(s.TaskTemplate.ContainerSpec.Env, fmt.Sprintf("A%d=%s", i, strings.Repeat("x", limits.Template/4-200)))
	}
	if b, _ := json.Marshal(s.TaskTemplate); len(b) > limits.Template || len(b) < limits.Template-1000 {
		t.Fatalf("the template has %d bytes", len(b))
	}
	r.Do("POST", "/services/create", s).Want(201, "")
	var largest int
	r.Control.Refuse(func(b store.Batch) error {
		data, err := b.Encode()
		largest = max(largest, len(data))
		return err
	})
	old := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil).Want(200, ""))
	old.Spec.TaskTemplate.ForceUpdate++
	r.Do("POST", fmt.Sprintf("/services/web/update?version=%d", old.Version.Index), old.Spec).Want(200, "")
	if largest == 0 || largest > 2<<20 {
		t.Errorf("the update has %d bytes", largest)
	}
}

// TestNodeRemovalFitsLogEntry checks that the removal of a node fits into one entry of the raft log, regardless
// of how many nodes were removed before.
func TestNodeRemovalFitsLogEntry(t *testing.T) {
	r := apitest.New(t)
	r.Change(func(tx *store.Tx) error {
		next := *tx.Cluster()
		next.BlockedNodes = map[string]time.Time{}
		for i := range 50_000 {
			next.BlockedNodes[fmt.Sprintf("%025d", i)] = time.Now().Add(time.Hour)
		}
		tx.Update(&next)
		return nil
	})
	largest := 0
	r.Control.Refuse(func(b store.Batch) error {
		data, err := b.Encode()
		largest = max(largest, len(data))
		return err
	})
	r.Do("DELETE", "/nodes/node2?force=1", nil).Want(200, "")
	if largest == 0 || largest > 20<<10 {
		t.Errorf("the removal has %d bytes; a log entry may have %d", largest, store.MaxBatch)
	}
}
