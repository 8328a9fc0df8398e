package importer

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// machines returns nodes with the IDs PREFIX1, PREFIX2 and so on, named node1, node2 and so on.
func machines(prefix string, n int) []swarm.Node {
	var out []swarm.Node
	for i := range n {
		out = append(out, swarm.Node{
			ID: fmt.Sprint(prefix, i+1), Description: swarm.NodeDescription{Hostname: fmt.Sprint("node", i+1)},
			Spec: swarm.NodeSpec{Availability: swarm.NodeAvailabilityActive, Role: swarm.NodeRoleManager},
		})
	}
	return out
}

func service(name, stack string, change func(*swarm.ServiceSpec)) swarm.Service {
	s := swarm.Service{ID: name + "-id"}
	s.Spec.Name, s.Spec.Labels = name, map[string]string{"com.docker.stack.namespace": stack}
	two := uint64(2)
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &two}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "image"}
	if change != nil {
		change(&s.Spec)
	}
	return s
}

func runs(s swarm.Service, nodes ...string) []swarm.Task {
	var out []swarm.Task
	for _, n := range nodes {
		t := swarm.Task{ServiceID: s.ID, NodeID: n, DesiredState: swarm.TaskStateRunning}
		t.CreatedAt = time.Unix(100, 0)
		t.Status = swarm.TaskStatus{State: swarm.TaskStateRunning, Timestamp: time.Unix(104, 0)}
		out = append(out, t)
	}
	return out
}

func mounts(m ...mount.Mount) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts = m }
}

func TestMigrationStrategy(t *testing.T) {
	volume := mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/data"}
	shared := volume
	shared.VolumeOptions = &mount.VolumeOptions{DriverConfig: &mount.Driver{Name: "local", Options: map[string]string{"type": "nfs4"}}}
	readOnly := volume
	readOnly.ReadOnly = true
	for name, c := range map[string]struct {
		change     func(*swarm.ServiceSpec)
		on         []string
		strategy   Strategy
		constraint string
		note       string
	}{
		"nothing of its own":         {nil, []string{"old1", "old2"}, Beside, "", ""},
		"a volume":                   {mounts(volume), []string{"old2"}, StopFirst, "node.id==new2", "stays on node2, which has its data; pause: its start, last time 4s, and its stop, at most 10s"},
		"a volume on two nodes":      {mounts(volume), []string{"old1", "old2"}, StopFirst, "node.labels.data-of.web==true", "stays on node1, node2"},
		"a volume on every node":     {mounts(volume), []string{"old1", "old2", "old3"}, StopFirst, "", "only one may write to data"},
		"a network file system":      {mounts(shared), []string{"old2"}, StopFirst, "", "only one may write to data"},
		"a volume that it reads":     {mounts(readOnly), []string{"old3"}, Beside, "node.id==new3", "stays on node3"},
		"an anonymous volume":        {mounts(mount.Mount{Type: mount.TypeVolume, Target: "/data"}), []string{"old1"}, Beside, "", ""},
		"the engine's socket":        {mounts(mount.Mount{Type: mount.TypeBind, Source: "/var/run/docker.sock", Target: "/s"}), []string{"old1"}, Beside, "", ""},
		"the machine's files":        {mounts(mount.Mount{Type: mount.TypeBind, Source: "/", Target: "/rootfs", ReadOnly: true}), []string{"old1"}, Beside, "", ""},
		"a directory of the machine": {mounts(mount.Mount{Type: mount.TypeBind, Source: "/srv/db", Target: "/d"}), []string{"old1"}, StopFirst, "node.id==new1", "only one may write to /srv/db"},
		"a port of its node": {func(s *swarm.ServiceSpec) {
			s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 80, Protocol: "tcp", PublishMode: "host"}}}
		}, []string{"old1"}, Beside, "", ""},
		"a node by its ID": {func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id == old3"}}
		}, []string{"old3"}, Beside, "node.id == new3", ""},
		"a role that no node has": {func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.role == worker"}}
		}, []string{"old1"}, Stays, "", "no node here is a worker"},
		"a job": {func(s *swarm.ServiceSpec) {
			s.Mode = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}
		}, nil, Stays, "", "it is a job"},
		"a plugin": {func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec = nil }, nil, Stays, "", "it runs a plugin"},
		"a network that is gone": {func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "gone"}}
		}, nil, Stays, "", "its network gone does not exist any more"},
	} {
		t.Run(name, func(t *testing.T) {
			web := service("web", "shop", c.change)
			from := Swarm{Nodes: machines("old", 3), Services: []swarm.Service{web}, Tasks: runs(web, c.on...)}
			p, err := NewPlan(from, Swarm{Nodes: machines("new", 3)}, Selection{})
			if err != nil {
				t.Fatal(err)
			}
			got := p.Services[0]
			constraint := ""
			if got.Spec.TaskTemplate.Placement != nil {
				constraint = strings.Join(got.Spec.TaskTemplate.Placement.Constraints, " ")
			}
			if notes := strings.Join(got.Notes, "; "); got.Strategy != c.strategy || constraint != c.constraint || !strings.Contains(notes, c.note) {
				t.Errorf("moves: %v, constraint %q, notes %q; want %v, %q, %q", got.Strategy, constraint, notes, c.strategy, c.constraint, c.note)
			}
		})
	}
}

func TestVolumesOfSlots(t *testing.T) {
	db := service("db", "shop", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data-{{.Task.Slot}}", Target: "/data"}}
	})
	for second, want := range map[int]Strategy{2: StopFirst, 3: Stays} {
		tasks := runs(db, "old3", "old1")
		tasks[0].Slot, tasks[1].Slot = 1, second
		p, err := NewPlan(Swarm{Nodes: machines("old", 3), Services: []swarm.Service{db}, Tasks: tasks}, Swarm{Nodes: machines("new", 3)}, Selection{})
		if err != nil {
			t.Fatal(err)
		}
		if got := p.Services[0]; got.Strategy != want || got.slots[1] != "new3" || got.slots[second] != "new1" {
			t.Errorf("slots 1 and %d: %v with the nodes %v, want %v", second, got.Strategy, got.slots, want)
		}
	}
}

func on(networks ...string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		for _, n := range networks {
			s.TaskTemplate.Networks = append(s.TaskTemplate.Networks, swarm.NetworkAttachmentConfig{Target: n + "-id"})
		}
	}
}

func TestDependentServicesMoveTogether(t *testing.T) {
	from := Swarm{Nodes: machines("old", 1), Services: []swarm.Service{
		service("web", "shop", on("shop", "proxy")), service("db", "shop", on("shop")), service("traefik", "edge", on("proxy")), service("wiki", "wiki", on("wiki")),
	}}
	for _, n := range []string{"shop", "proxy", "wiki"} {
		from.Networks = append(from.Networks, network.Summary{Network: network.Network{ID: n + "-id", Name: n}})
	}
	for _, c := range []struct {
		sel       Selection
		want, err string
	}{
		{Selection{}, "traefik db web wiki", ""},
		{Selection{Only: []string{"wiki"}}, "wiki", ""},
		{Selection{Only: []string{"shop"}}, "", "connect db with edge"},
		{Selection{Only: []string{"shop", "edge"}}, "traefik db web", ""},
		{Selection{Only: []string{"shop"}, Apart: true}, "db web", ""},
		{Selection{Only: []string{"nothing"}}, "", `no stack or service "nothing"`},
	} {
		p, err := NewPlan(from, Swarm{Nodes: machines("new", 1)}, c.sel)
		if c.err != "" {
			if err == nil || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%+v: error %v, want %q", c.sel, err, c.err)
			}
			continue
		}
		if got := strings.ReplaceAll(Names(p.Services), ",", ""); err != nil || got != c.want {
			t.Errorf("%+v: %q, %v; want %q", c.sel, got, err, c.want)
		}
	}
}

func TestStoppedServicesKeepStateForRevert(t *testing.T) {
	for _, mode := range []swarm.ServiceMode{service("", "", nil).Spec.Mode, {Global: &swarm.GlobalService{}}} {
		old := service("db", "shop", mounts(mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/data"}))
		old.Spec.Mode = mode
		was := stopped{Running: 2, Nodes: []string{"old2"}}
		if mode.Replicated != nil {
			was.Replicas = mode.Replicated.Replicas
		}
		next, err := stoppedSpec(old.Spec, was)
		if err != nil {
			t.Fatal(err)
		}
		halfway := old
		halfway.Spec = next
		// An import that was interrupted at this point resumes with the service's original state.
		p, err := NewPlan(Swarm{Nodes: machines("old", 2), Services: []swarm.Service{halfway}}, Swarm{Nodes: machines("new", 2)}, Selection{})
		if err != nil {
			t.Fatal(err)
		}
		got := p.Services[0]
		if got.running != 2 || len(got.nodes) != 1 || got.nodes[0].old.ID != "old2" || got.Spec.Labels[stoppedLabel] != "" {
			t.Errorf("%+v", got)
		}
		if r := got.Spec.Mode.Replicated; r != nil && *r.Replicas != 2 {
			t.Errorf("%d replicas, want 2", *r.Replicas)
		}
		if g := got.Spec.TaskTemplate.Placement; mode.Global != nil && g != nil && len(g.Constraints) > 0 {
			t.Errorf("constraints %q, want none", g.Constraints)
		}
	}
}

func TestNodesAreFoundByNameThenByAddress(t *testing.T) {
	from, to := machines("old", 3), machines("new", 3)
	from[1].Description.Hostname, to[1].Description.Hostname = "node1", "node1"
	for i := range 2 {
		from[i].Status.Addr, to[1-i].Status.Addr = fmt.Sprint("10.0.0.", i), fmt.Sprint("10.0.0.", i)
	}
	to[2].Description.Hostname = "other"
	var got []string
	for _, n := range matchNodes(from, to) {
		if n.target != nil {
			got = append(got, n.target.ID)
		}
	}
	if !slices.Equal(got, []string{"new2", "new1"}) {
		t.Errorf("found %q, want new2 for the first, new1 for the second, and none for the third", got)
	}
}

func TestKeepsRangesOfNetworks(t *testing.T) {
	config := network.IPAMConfig{Subnet: netip.MustParsePrefix("10.0.9.0/24")}
	from := Swarm{Networks: []network.Summary{{Network: network.Network{ID: "n", Name: "front", Driver: "overlay", IPAM: network.IPAM{Config: []network.IPAMConfig{config}}}}}}
	p, err := NewPlan(from, Swarm{}, Selection{})
	if err != nil || len(p.networks) != 1 || p.networks[0].IPAM.Config[0].Subnet != config.Subnet {
		t.Errorf("%+v, %v", p.networks, err)
	}
}

func TestUnreadableSecrets(t *testing.T) {
	secret := func(id string, change func(*swarm.SecretSpec)) swarm.Secret {
		s := swarm.Secret{ID: id}
		s.Spec.Name = id
		change(&s.Spec)
		return s
	}
	from := Swarm{Secrets: []swarm.Secret{
		secret("plain", func(*swarm.SecretSpec) {}),
		secret("template", func(s *swarm.SecretSpec) { s.Templating = &swarm.Driver{Name: "golang"} }),
		secret("external", func(s *swarm.SecretSpec) { s.Driver = &swarm.Driver{Name: "vault"} }),
	}}
	for _, s := range from.Secrets {
		web := service(s.ID+"-web", "", func(spec *swarm.ServiceSpec) {
			spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: s.ID, SecretName: s.ID, File: &swarm.SecretReferenceFileTarget{Name: "s", UID: "0", GID: "0"}}}
		})
		from.Services = append(from.Services, web)
	}
	for _, exists := range []bool{false, true} {
		to := Swarm{}
		if exists { // the user has created them
			to.Secrets = from.Secrets
		}
		p, err := NewPlan(from, to, Selection{})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range p.Services {
			if moves := exists || s.Name() == "plain-web"; s.moves() != moves {
				t.Errorf("%s, secret here: %v: %v, %q", s.Name(), exists, s.Strategy, s.Notes)
			}
		}
		if want := map[bool]int{false: 1, true: 0}[exists]; len(p.secrets) != want {
			t.Errorf("%d secrets to read, want %d", len(p.secrets), want)
		}
	}
}

func TestDependentServicesRevertTogether(t *testing.T) {
	from := Swarm{
		Services: []swarm.Service{service("web", "shop", on("proxy")), service("traefik", "edge", on("proxy"))},
		Networks: []network.Summary{{Network: network.Network{ID: "proxy-id", Name: "proxy"}}},
	}
	to := Swarm{Services: from.Services}
	if _, err := MovedServices(from, to, Selection{Only: []string{"shop"}}); err == nil || !strings.Contains(err.Error(), "connect web with edge") {
		t.Errorf("%v; want an error that names edge", err)
	}
	if back, err := MovedServices(from, to, Selection{}); err != nil || len(back) != 2 {
		t.Errorf("%v, %v; want both services", back, err)
	}
}

func TestPlanWarnsOfWeakerSecurity(t *testing.T) {
	inner := network.Network{ID: "n", Name: "db", Internal: true, Options: map[string]string{"encrypted": ""}}
	from := Swarm{Nodes: machines("old", 2), Networks: []network.Summary{{Network: inner}}}
	to := Swarm{Nodes: machines("new", 2), Networks: []network.Summary{{Network: network.Network{ID: "m", Name: "db"}}}}
	from.Nodes[0].ManagerStatus, from.Nodes[0].Status.Addr = &swarm.ManagerStatus{Addr: "10.0.0.1:2377"}, "0.0.0.0"
	to.Nodes[0].Status.Addr = "10.0.0.1"
	from.Nodes[1].Status.Addr, to.Nodes[1].Status.Addr = "10.0.0.2", "10.0.0.9"
	p, err := NewPlan(from, to, Selection{})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, o := range p.Objects {
		got = append(got, o.Name+": "+strings.Join(o.Notes, "; "))
	}
	want := []string{
		"node1: ", "node2: has the address 10.0.0.9 here and 10.0.0.2 there: check that it is the same machine",
		"db: is internal there and not here; is encrypted there and not here",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the plan names %q, want %q", got, want)
	}
}

// Tying a service to several nodes adds a label to the result, which must work for nodes without labels.
func TestMissingLabelsCanBeExtended(t *testing.T) {
	nodes := machines("old", 1)
	labels := node{old: nodes[0], target: &machines("new", 1)[0]}.missingLabels()
	labels["data-of.web"] = "true"
	if len(labels) != 1 {
		t.Errorf("%v, want the new label only", labels)
	}
}

// Several ports may have the same target. Each keeps a published port of its own.
func TestChosenPortsStay(t *testing.T) {
	ports := func(published ...uint32) (out []swarm.PortConfig) {
		for _, p := range published {
			out = append(out, swarm.PortConfig{Protocol: network.TCP, TargetPort: 80, PublishedPort: p})
		}
		return out
	}
	web := service("web", "shop", func(s *swarm.ServiceSpec) { s.EndpointSpec = &swarm.EndpointSpec{Ports: ports(0, 0, 8080)} })
	web.Endpoint.Ports = ports(8080, 30000, 30001)
	p, err := NewPlan(Swarm{Nodes: machines("old", 1), Services: []swarm.Service{web}}, Swarm{Nodes: machines("new", 1)}, Selection{})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := p.Services[0].Spec.EndpointSpec.Ports, ports(30000, 30001, 8080); !slices.Equal(got, want) {
		t.Errorf("ports %v, want %v", got, want)
	}
}
