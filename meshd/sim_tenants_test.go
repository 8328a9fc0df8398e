package meshd

import (
	"encoding/base64"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/features/devices/devicesapi"
	"github.com/meshd/meshd/meshd/features/forward/forwardapi"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/test/support/long"
)

var (
	tenantSeed  = flag.Int("tenants.seed", 1, "the first seed of TestNothingCrossesStacks")
	tenantSeeds = flag.Int("tenants.seeds", long.Size(3, 200), "number of seeds of TestNothingCrossesStacks")
)

const (
	tenantRounds = 7
	// tenantRest is the time in which the tasks, problems and messages of a round come to rest.
	tenantRest = 100 * time.Second
)

// TestNothingCrossesStacks runs the same actions of shop's users beside two banks, and the first bank also without shop. The banks agree
// only in their names, ports and replicas.
func TestNothingCrossesStacks(t *testing.T) {
	for seed := *tenantSeed; seed < *tenantSeed+*tenantSeeds; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			shop, bank := playTenants(t, uint64(seed), 1, true)
			besideOther, other := playTenants(t, uint64(seed), 2, true)
			_, alone := playTenants(t, uint64(seed), 1, false)
			shop.compare(t, besideOther, "shop depends on bank")
			bank.compare(t, alone, "bank depends on shop")
			if slices.Equal(bank, other) {
				t.Error("the two banks look the same")
			}
		})
	}
}

// tenant is a stack with its users and its channel.
type tenant struct {
	*simulation
	stack string
	// shape decides on names, ports and replicas, and content on all else.
	shape, content *rand.Rand
	seen           transcript
}

func playTenants(t *testing.T, seed, variant uint64, withShop bool) (ofShop, ofBank transcript) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, seed, 1, 1)
		defer s.close()
		s.nameNodes()
		for _, n := range s.nodes {
			n.engine.setScripted()
		}
		shop, bank := newTenant(s, "shop", seed, 0), newTenant(s, "bank", seed+1<<32, variant)
		ops := &tenant{simulation: s, stack: "ops", shape: s.rng} // has the first device, which opens the port
		ops.deploy(access.Admin, ops.plainService("web"))
		if !ops.addDevice(access.Admin, devicesapi.AddDevice{Name: "ops", Stacks: []string{"ops"}, Endpoint: s.nodes[0].addr.Addr().String()}) {
			t.Fatal(ops.seen[len(ops.seen)-1])
		}
		if withShop { // an admin lets bank wait for this one, so it keeps its state
			api := shop.plainService("api")
			api.TaskTemplate.ContainerSpec.Args = []string{"shop is broken"}
			shop.deploy(access.Deployer, api)
		}
		time.Sleep(time.Minute)
		for round := range tenantRounds {
			if withShop {
				shop.intrude()
				shop.intrude()
				shop.work(access.Deployer, "web", "db", "bank_web", "bank_db", "bank_jobs")
				shop.changeDevices("shop", "bank")
			}
			time.Sleep(tenantRest / 3) // the list of problems rests after each change, and so could skip a passing state of bank
			bank.work(access.Admin, "web", "db", "shop_api")
			bank.changeDevices("bank")
			if time.Sleep(tenantRest); round == tenantRounds-1 {
				s.nodes[1].crash()
				time.Sleep(tenantRest)
			}
			shop.look()
			bank.look()
		}
		ofShop, ofBank = shop.seen, bank.seen
	})
	return ofShop, ofBank
}

func newTenant(s *simulation, stack string, seed, variant uint64) *tenant {
	m := s.leader().control()
	ports := map[string]string{"shop": store.AutoPort, "bank": "30000-30002"}
	storetest.Create(s, m.Store(), m, &store.Stack{Name: stack, Ports: []string{ports[stack]}, Hosts: []string{"*." + stack + ".test"}})
	storetest.Create(s, m.Store(), m, &store.Channel{
		ID: stack, Name: stack, URL: stack, Stack: stack, Deploys: true, Logs: true, Wait: 5 * time.Second, Interval: 10 * time.Second,
	})
	return &tenant{simulation: s, stack: stack, shape: rand.New(rand.NewPCG(seed, 9)), content: rand.New(rand.NewPCG(seed, variant))}
}

func anyOf[T any](rng *rand.Rand, all ...T) T { return all[rng.IntN(len(all))] }

// send records the response to a request, and reports whether it has succeeded.
func (u *tenant) send(role access.Role, method, path string, in, out any) bool {
	user := access.User{Name: string(role), Role: role}
	if user.Restricted() {
		user.Stacks = []string{u.stack}
	}
	status, body := u.nodes[0].call(access.WithUser(u.ctx(), user), method, path, in, out)
	u.seen.add(fmt.Sprint(method, " ", path, " ", status), body)
	return status/100 == 2
}

func (u *tenant) get(path string, out any) bool {
	return u.send(access.Deployer, http.MethodGet, path, nil, out)
}

func (u *tenant) named(name string) swarm.Annotations {
	return swarm.Annotations{Name: u.stack + "_" + name, Labels: map[string]string{store.StackLabel: u.stack}}
}

func (u *tenant) plainService(name string) swarm.ServiceSpec {
	return swarm.ServiceSpec{Annotations: u.named(name), TaskTemplate: swarm.TaskSpec{
		ContainerSpec: &swarm.ContainerSpec{Image: "image@sha256:" + strings.Repeat("0", 64), Labels: u.named(name).Labels},
		RestartPolicy: &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone},
		Placement:     &swarm.Placement{Constraints: []string{"node.hostname==" + anyOf(u.shape, "node1", "node2")}},
	}}
}

// work deploys or removes a service. Its labels refer to the names.
func (u *tenant) work(role access.Role, names ...string) {
	name, text := anyOf(u.shape, "web", "db", "jobs"), fmt.Sprint("private", u.content.IntN(1e6))
	s := u.plainService(name)
	if u.shape.IntN(6) == 0 {
		u.send(role, http.MethodDelete, "/services/"+s.Name, nil, nil)
		return
	}
	u.send(role, http.MethodPost, "/configs/create", swarm.ConfigSpec{Annotations: u.named(name), Data: []byte(text)}, nil)
	u.send(role, http.MethodPost, "/secrets/create", swarm.SecretSpec{Annotations: u.named(name), Data: []byte(text)}, nil)
	s.Labels["note"], s.TaskTemplate.ContainerSpec.Env = text, []string{"PASSWORD=" + text}
	s.UpdateConfig = &swarm.UpdateConfig{FailureAction: anyOf(u.content, swarm.UpdateFailureActionPause, swarm.UpdateFailureActionRollback)}
	if u.content.IntN(2) == 0 {
		s.TaskTemplate.ContainerSpec.Args = []string{text}
	}
	if u.shape.IntN(2) == 0 {
		port := swarm.PortConfig{TargetPort: 80}
		if u.stack == "bank" {
			port.PublishedPort = uint32(30000 + len(name) - len("db")) // those that the cluster would choose first
		}
		s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{port}}
	}
	if u.shape.IntN(2) == 0 || name == "web" { // shop tries that name, which must not come and go with a rollback
		s.Labels[label.HTTPHost], s.Labels[label.HTTPPort] = name+"."+u.stack+".test", "80"
	}
	switch other := anyOf(u.content, names...); {
	case other == "shop_api":
		s.Labels[label.After] = other + ":optional"
	case other != name && name != "db" || strings.Contains(other, "_"): // a cycle would be refused in only one of the banks
		key := anyOf(u.content, label.After, label.After, label.After, label.AllowFrom, label.AllowTo)
		s.Labels[key] = other
	}
	u.deploy(role, s)
}

// deploy sends a service as a deploy of its stack.
func (u *tenant) deploy(role access.Role, s swarm.ServiceSpec) {
	var old swarm.Service
	var draft report.Draft
	path := "/services/create"
	if u.get("/services/"+s.Name, &old) {
		path = updatePath(old)
	}
	if !u.send(role, http.MethodPost, report.DraftsPath+"create", map[string]string{"Name": u.stack}, &draft) {
		u.Fatal(u.seen[len(u.seen)-1])
	}
	if u.send(role, http.MethodPost, report.DraftsPath+draft.ID+path, s, nil) {
		u.send(role, http.MethodPost, report.DraftsPath+draft.ID+"/commit", nil, nil)
	} else {
		u.send(role, http.MethodDelete, report.DraftsPath+draft.ID, nil, nil)
	}
}

func (u *tenant) addDevice(role access.Role, d devicesapi.AddDevice) bool {
	d.PublicKey, d.Life = base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%32s", d.Name)), time.Hour
	return u.send(role, http.MethodPost, devicesapi.Add.Path, d, nil)
}

// changeDevices tries to renew or remove a device of each stack, and to add one. The deployers of all stacks have the same user name.
func (u *tenant) changeDevices(stacks ...string) {
	for _, stack := range stacks {
		if path := fmt.Sprint(devicesapi.List.Path, "/", stack, u.content.IntN(3)); u.content.IntN(2) == 0 {
			u.send(access.Deployer, http.MethodPost, path+"/renew", devicesapi.RenewDevice{Life: time.Hour}, nil)
		} else {
			u.send(access.Deployer, http.MethodDelete, path, nil, nil)
		}
		name := fmt.Sprint(u.stack, u.content.IntN(3))
		u.addDevice(access.Deployer, devicesapi.AddDevice{Name: name, Stacks: []string{stack}, Inbound: u.content.IntN(2) == 0})
	}
}

// intrude does something that could reach bank.
func (u *tenant) intrude() {
	theirs := "bank_" + anyOf(u.shape, "web", "db", "jobs")
	switch s := u.plainService("spy"); u.shape.IntN(6) {
	case 0:
		var all report.Problems
		u.get(report.ListProblems.Path, &all)
		for _, p := range all {
			u.send(access.Operator, http.MethodPost, report.SilenceProblem.For(p.ID).Path, report.SilenceRequest{For: "365d"}, nil)
		}
	case 1:
		path := anyOf(u.shape, "/services/", "/configs/", "/secrets/") + theirs
		u.send(access.Deployer, anyOf(u.shape, http.MethodGet, http.MethodDelete), path, nil, nil)
	case 2:
		u.get("/tasks"+filterQuery("service", theirs), nil)
		u.get(report.ListProblems.Path+"?stack=bank", nil)
		u.get(report.ListDeploys.For("bank").Path, nil)
	case 3:
		u.send(access.Operator, http.MethodPost, report.RollBackStack.For("bank").Path, struct{}{}, nil)
		u.send(access.Deployer, http.MethodPost, forwardapi.Wake.For(theirs).Path, nil, nil)
	case 4:
		s.Labels[label.HTTPHost], s.Labels[label.HTTPPort] = anyOf(u.shape, "spy.shop.test", "web.bank.test"), "80"
		s.Labels[anyOf(u.shape, label.HTTPForwardAuth, label.HTTPAuth, label.HTTPCertificate)] = theirs
		u.deploy(access.Deployer, s)
	case 5:
		s.Name = theirs
		u.deploy(access.Deployer, s)
	}
}

// look records all that the stack's users can list, and what its channel has received.
func (u *tenant) look() {
	for _, path := range []string{
		"/services?status=true", "/tasks", "/secrets", "/configs", "/nodes", "/mesh/volumes", report.ListProblems.Path, accessapi.ListGrants.Path,
		policyapi.List.Path, policyapi.Suggest.Path + "?stack=" + u.stack, policyapi.Revocations.Path, report.ListDeploys.For(u.stack).Path,
		devicesapi.List.Path,
	} {
		u.get(path, nil)
	}
	u.seen.addAll("messages", u.inbox.of(u.stack).take())
}
