package services_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

func webWith(mode string) string {
	return fmt.Sprintf(`{"Name":"web","Mode":%s,"TaskTemplate":{"ContainerSpec":{"Image":"nginx"}}}`, mode)
}

func TestTaskLimit(t *testing.T) {
	r := apitest.New(t)
	for mode, text := range map[string]string{
		`{"Replicated":{"Replicas":1000000000}}`:                             "service web requests 1000000000 tasks, but all services of this swarm together may have at most 200000",
		`{"Replicated":{"Replicas":18446744073709551615}}`:                   "requests 18446744073709551615 tasks",
		`{"ReplicatedJob":{"TotalCompletions":1000000000}}`:                  "requests 1000000000 tasks",
		`{"ReplicatedJob":{"MaxConcurrent":1000000000}}`:                     "MaxConcurrent is 1000000000",
		`{"ReplicatedJob":{"MaxConcurrent":300000,"TotalCompletions":1000}}`: "meshctl swarm update --max-tasks",
	} {
		r.Do("POST", "/services/create", webWith(mode)).Want(400, text)
	}
	r.Do("POST", "/services/create", webWith(`{"Replicated":{"Replicas":100000}}`)).Want(201, "")

	service := func() swarm.Service {
		return apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil).Want(200, ""))
	}
	scale := func(n uint64, query string) apitest.Response {
		s := service()
		s.Spec.Mode.Replicated.Replicas = &n
		return r.Do("POST", fmt.Sprintf("/services/web/update?version=%d%s", s.Version.Index, query), s.Spec)
	}
	scale(limits.DefaultTasks+1, "").Want(400, "may have at most 200000")
	scale(limits.DefaultTasks-10, "").Want(200, "")

	// The limit applies to the sum of all services.
	other := `{"Name":"other","Mode":{"Replicated":{"Replicas":%d}},"TaskTemplate":{"ContainerSpec":{"Image":"nginx"}}}`
	r.Do("POST", "/services/create", fmt.Sprintf(other, 11)).Want(400, "the others request 199990")
	r.Do("POST", "/services/create", fmt.Sprintf(other, 10)).Want(201, "")

	c := apitest.Decode[swarm.Swarm](r.Do("GET", "/swarm", nil).Want(200, ""))
	c.Spec.Labels[label.MaxTasks] = "many"
	update := fmt.Sprintf("/swarm/update?version=%d", c.Version.Index)
	r.Do("POST", update, c.Spec).Want(400, "must be a number between 1 and 16777216")
	c.Spec.Labels[label.MaxTasks] = "300000"
	r.Do("POST", update, c.Spec).Want(200, "")
	scale(limits.DefaultTasks+1, "").Want(200, "")
}

// TestTaskLimitWithStoredService checks that a service above the limit, which an earlier version of meshd accepted,
// can be updated and removed. A rollback to such a spec fails.
func TestTaskLimitWithStoredService(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/services/create", webWith(`{"Replicated":{"Replicas":3}}`)).Want(201, "")
	set := func(replicas uint64) {
		r.Change(func(tx *store.Tx) error {
			next := *tx.ServiceByName("web")
			next.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
			tx.Update(&next)
			return nil
		})
	}
	update := func(change func(*swarm.ServiceSpec), query string) apitest.Response {
		s := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil).Want(200, ""))
		change(&s.Spec)
		return r.Do("POST", fmt.Sprintf("/services/web/update?version=%d%s", s.Version.Index, query), s.Spec)
	}
	set(1e9)
	update(func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "nginx:2" }, "").Want(200, "")
	update(func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = new(uint64(2)) }, "").Want(200, "")
	update(func(*swarm.ServiceSpec) {}, "&rollback=previous").Want(400, "requests 1000000000 tasks")
	set(1e9)
	r.Do("POST", "/services/create", strings.Replace(webWith(`{"Replicated":{"Replicas":3}}`), "web", "other", 1)).Want(201, "")
	r.Do("DELETE", "/services/web", nil).Want(200, "")
}

// TestTaskFilesLimit checks the total size of a task's configs. Each reference to a config is a file in the
// memory of every node with such a task.
func TestTaskFilesLimit(t *testing.T) {
	r := apitest.New(t)
	config := func(id string, size int) {
		c := &store.Config{}
		c.ID, c.Spec.Name, c.Spec.Data = id, id, make([]byte, size)
		r.Create(c)
	}
	config("large", limits.Config)
	config("rest", limits.TaskFiles%limits.Config)
	spec := func(large int) string {
		refs := []string{`{"ConfigID":"rest","ConfigName":"rest","File":{"Name":"/rest"}}`}
		for i := range large {
			refs = append(refs, fmt.Sprintf(`{"ConfigID":"large","ConfigName":"large","File":{"Name":"/f%d","UID":"%d"}}`, i, i))
		}
		return `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"nginx","Configs":[` + strings.Join(refs, ",") + `]}}}`
	}
	const allowed = limits.TaskFiles / limits.Config
	r.Do("POST", "/services/create", spec(allowed+1)).Want(400, fmt.Sprint("the limit is ", limits.TaskFiles))
	r.Do("POST", "/services/create", spec(allowed)).Want(201, "")
	update := func(large int) apitest.Response {
		s := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil).Want(200, ""))
		return r.Do("POST", fmt.Sprintf("/services/web/update?version=%d", s.Version.Index), spec(large))
	}
	update(allowed+1).Want(400, "the limit is")

	// A service of an earlier version may be above the limit. It can be changed, but not get more files.
	r.Change(func(tx *store.Tx) error {
		next := *tx.ServiceByName("web")
		c := *next.Spec.TaskTemplate.ContainerSpec
		next.Spec.TaskTemplate.ContainerSpec = &c
		c.Configs = slices.Concat(c.Configs, c.Configs)
		tx.Update(&next)
		return nil
	})
	update(2*allowed+3).Want(400, "the limit is")
	update(2*allowed).Want(200, "")
}

// TestPublishedPortsTimesTasksLimit checks the product of published ports and tasks, because the load balancer of
// each node has an entry for each combination.
func TestPublishedPortsTimesTasksLimit(t *testing.T) {
	r := apitest.New(t)
	spec := func(name string, first, ports, replicas int, mode string) string {
		var all []string
		for i := range ports {
			all = append(all, fmt.Sprintf(`{"Protocol":"udp","TargetPort":%d,"PublishedPort":%[1]d,"PublishMode":"%s"}`, first+i, mode))
		}
		return fmt.Sprintf(`{"Name":"%s","Mode":{"Replicated":{"Replicas":%d}},"EndpointSpec":{"Ports":[%s]},"TaskTemplate":{"ContainerSpec":{"Image":"nginx"}}}`,
			name, replicas, strings.Join(all, ","))
	}
	r.Do("POST", "/services/create", spec("phone", 10000, 4000, 101, "ingress")).Want(400, "publishes ports for 404000 tasks")
	r.Do("POST", "/services/create", spec("phone", 10000, 4000, 99, "ingress")).Want(201, "")
	r.Do("POST", "/services/create", spec("other", 20000, 40, 101, "ingress")).Want(400, "the others have 396000")
	r.Do("POST", "/services/create", spec("other", 20000, 40, 100, "ingress")).Want(201, "")
	r.Do("POST", "/services/create", spec("hosted", 30000, 4000, 251, "host")).Want(400, "publishes 1004000 ports in mode host")
	r.Do("POST", "/services/create", spec("hosted", 30000, 4000, 250, "host")).Want(201, "")

	// A service of an earlier version may be above the limit. It can be changed, but not get more tasks.
	r.Change(func(tx *store.Tx) error {
		next := *tx.ServiceByName("phone")
		next.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1000))}
		tx.Update(&next)
		return nil
	})
	s := apitest.Decode[swarm.Service](r.Do("GET", "/services/phone", nil).Want(200, ""))
	s.Spec.Mode.Replicated.Replicas = new(uint64(1001))
	r.Do("POST", fmt.Sprintf("/services/phone/update?version=%d", s.Version.Index), s.Spec).Want(400, "publishes ports for 4004000 tasks")
	s.Spec.Mode.Replicated.Replicas = new(uint64(999))
	r.Do("POST", fmt.Sprintf("/services/phone/update?version=%d", s.Version.Index), s.Spec).Want(200, "")
	r.Do("POST", "/services/create", spec("third", 40000, 1, 1, "ingress")).Want(201, "")
}

// TestDNSNamesLimit checks the number of DNS names. Each node of a network stores all names of the network, and
// a service has each alias for each task and each port.
func TestDNSNamesLimit(t *testing.T) {
	r := apitest.New(t)
	id := apitest.Decode[struct{ ID string }](r.Do("POST", "/networks/create", `{"Name":"front","Driver":"overlay"}`).Want(201, "")).ID
	spec := func(name string, replicas uint64, aliases, ports int) *swarm.ServiceSpec {
		s := spectest.With(t, `{"Labels":{}}`)
		s.Name, s.Mode = name, swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}}
		n := swarm.NetworkAttachmentConfig{Target: id}
		for i := range aliases {
			n.Aliases = append(n.Aliases, fmt.Sprint("a", i))
		}
		for i := range ports {
			s.Labels[fmt.Sprint("mesh.port.p", i)] = fmt.Sprint(1 + i)
		}
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{n}
		return s
	}
	r.Do("POST", "/services/create", spec("web", 10_000, 256, 0)).Want(400, "has 2560000 DNS names because of its aliases and ports")
	r.Do("POST", "/services/create", spec("web", 10_000, 0, 1000)).Want(400, "may have at most 1000000")
	r.Do("POST", "/services/create", spec("web", 1, 256, 5000)).Want(400, "has 2575256 DNS names")
	r.Do("POST", "/services/create", spec("web", 3000, 256, 10)).Want(201, "")
	r.Do("POST", "/services/create", spec("other", 1000, 256, 0)).Want(400, "the others have 803140")
	r.Do("POST", "/services/create", spec("other", 100_000, 1, 0)).Want(201, "")
}

// TestServiceTextLimit checks the total size of the texts of services on networks, because a node gets all services
// of its networks in one message.
func TestServiceTextLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("stores many megabytes of labels")
	}
	r := apitest.New(t)
	id := apitest.Decode[struct{ ID string }](r.Do("POST", "/networks/create", `{"Name":"front","Driver":"overlay"}`).Want(201, "")).ID
	labels := map[string]string{"a": strings.Repeat("x", limits.Labels-1)}
	var all []store.Object
	for i := range limits.ServiceText/limits.Labels - 1 {
		s := &store.Service{}
		s.ID, s.Spec = fmt.Sprint("s", i), *spectest.With(t, `{}`)
		s.Spec.Name, s.Spec.Labels = s.ID, labels
		all = append(all, s)
	}
	for part := range slices.Chunk(all, 5) { // 2.5 MiB for each batch
		r.Create(part...)
	}
	s := spectest.With(t, `{}`)
	s.Labels = labels
	s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: id}}
	r.Do("POST", "/services/create", s).Want(400, "has labels, aliases and port names of 524288 bytes")
	s.TaskTemplate.Networks = nil
	r.Do("POST", "/services/create", s).Want(201, "")
}

func TestPublishedPortsLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("publishes 30,000 ports")
	}
	r := apitest.New(t)
	for i, want := range []int{201, 400, 201} {
		s := spectest.With(t, "{\"EndpointSpec\":{}}")
		s.Name, s.Mode = fmt.Sprint("s", i), swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(1))}}
		for p := range []int{limits.Ports, limits.Ports, limits.PublishedPorts - limits.Ports}[i] {
			s.EndpointSpec.Ports = append(s.EndpointSpec.Ports, swarm.PortConfig{Protocol: "udp", TargetPort: 80, PublishedPort: uint32(8000 + i*limits.Ports + p)})
		}
		text := ""
		if want != 201 {
			text = "publishes 16384 ports; all services of this swarm together may have at most 30000, and the others have 16384"
		}
		r.Do("POST", "/services/create", s).Want(want, text)
	}
}
