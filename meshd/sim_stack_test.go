package meshd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// The operator's stack has a database with a global exporter on one volume, and app, cron and web on another.
const stackName, dbVolume, sharedVolume = "shop", "shop_data", "shop_files"

var stackVolumes = []string{dbVolume, sharedVolume}

// programOf returns what a task runs, whatever the name of its service.
func programOf(t swarm.TaskSpec) string { return t.ContainerSpec.Command[0] }

func stackService(program, name string) swarm.ServiceSpec {
	s := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: stackName + "_" + name, Labels: map[string]string{store.StackLabel: stackName}}}
	m := mount.Mount{Type: mount.TypeVolume, Source: sharedVolume, Target: "/data"}
	s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	switch program {
	case "db":
		m.Source, s.Labels[label.Volume] = dbVolume, volumes.Pinned
	case "exporter":
		m.Source, m.ReadOnly, s.Mode = dbVolume, true, swarm.ServiceMode{Global: &swarm.GlobalService{}}
	case "web":
		m.ReadOnly, *s.Mode.Replicated.Replicas = true, 2
	}
	s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "image", Command: []string{program}, Mounts: []mount.Mount{m}}
	return s
}

func filterQuery(key, value string) string {
	return "?filters=" + url.QueryEscape(fmt.Sprintf(`{%q:[%q]}`, key, value))
}

// sender sends a request, and reports whether it was accepted.
type sender func(method, path string, in, out any) bool

// send is the sender for the manager.
func (o *operator) send(method, path string, in, out any) bool {
	return o.accepted(o.nodes[0].call(o.ctx(), method, path, in, out))
}

func (o *operator) accepted(status int, message string) bool {
	if status/100 != 2 {
		o.tell("  refused: %d %s", status, message)
	}
	o.observe()
	return status/100 == 2
}

// observe reads the services, and notes which have had several replicas until now.
func (o *operator) observe() {
	before := o.deployed
	o.deployed = nil
	o.expect(http.StatusOK, http.MethodGet, "/services", nil, &o.deployed)
	slices.SortFunc(o.deployed, func(a, b swarm.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
	for _, s := range slices.Concat(before, o.deployed) {
		if s.Spec.Mode.Replicated != nil && replicasOf(s) > 1 {
			o.lastSeveral[s.ID] = time.Now()
		}
	}
}

// deploy deploys the stack file with one of the two clients.
func (o *operator) deploy(prune bool) {
	if o.oneIn(2) {
		o.tell("docker stack deploy --prune=%v %v", prune, o.file)
		o.connected(func(send sender) { o.sendStack(send, "", prune) })
		return
	}
	o.tell("meshctl stack deploy --prune=%v %v", prune, o.file)
	var draft report.Draft
	o.expect(http.StatusCreated, http.MethodPost, report.DraftsPath+"create", map[string]string{"Name": stackName}, &draft)
	if o.sendStack(o.send, report.DraftsPath+draft.ID, prune) {
		o.send(http.MethodPost, report.DraftsPath+draft.ID+"/commit", nil, nil)
	}
}

// sendStack sends the requests of Docker's client, which has the services in random order, and gives up at the first error.
func (o *operator) sendStack(send sender, prefix string, prune bool) bool {
	var specs []swarm.ServiceSpec
	for _, program := range slices.Sorted(maps.Keys(o.file)) {
		specs = slices.Insert(specs, o.rng.IntN(len(specs)+1), stackService(program, o.file[program]))
	}
	for _, s := range o.deployed {
		if prune && !slices.ContainsFunc(specs, func(in swarm.ServiceSpec) bool { return in.Name == s.Spec.Name }) {
			send(http.MethodDelete, prefix+"/services/"+s.ID, nil, nil)
		}
	}
	var existing []swarm.Service
	ofStack := filterQuery("label", store.StackLabel+"="+stackName)
	ok := send(http.MethodGet, prefix+"/networks"+ofStack, nil, nil) && send(http.MethodGet, prefix+"/services"+ofStack, nil, &existing)
	for _, spec := range specs {
		path := "/services/create"
		if i := slices.IndexFunc(existing, func(s swarm.Service) bool { return s.Spec.Name == spec.Name }); i >= 0 {
			path, spec.TaskTemplate.ForceUpdate = updatePath(existing[i]), existing[i].Spec.TaskTemplate.ForceUpdate
		}
		o.pause(o.upTo(time.Second)) // the client looks up the image
		ok = ok && send(http.MethodPost, prefix+path, spec, nil)
	}
	return ok
}

func updatePath(s swarm.Service) string {
	return fmt.Sprintf("/services/%s/update?version=%d", s.ID, s.Version.Index)
}

// connected runs a client with a connection of its own, by which the manager recognizes a deploy.
func (o *operator) connected(client func(sender)) {
	network := o.network.Host(o.nodes[0].name)
	ctx, cancel := context.WithCancel(context.Background())
	defer o.requests.Wait()
	defer cancel()
	l, err := network.Listen(ctx, "api")
	o.must(err)
	o.requests.Go(func() { o.nodes[0].api.Serve(ctx, l) })
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return network.Dial(ctx, "api") }}
	client(func(method, path string, in, out any) bool {
		body, err := json.Marshal(in)
		o.must(err)
		r, err := http.NewRequestWithContext(ctx, method, "http://docker"+path, bytes.NewReader(body))
		o.must(err)
		r.Header.Set("Content-Type", "application/json")
		response, err := transport.RoundTrip(r)
		o.must(err)
		defer response.Body.Close()
		body, err = io.ReadAll(response.Body)
		o.must(err)
		return o.accepted(response.StatusCode, string(body)) && (out == nil || json.Unmarshal(body, out) == nil)
	})
	transport.CloseIdleConnections()
	o.pause(100 * time.Millisecond)
}

// edit changes a random service with the volume.
func (o *operator) edit(name, what, query string, change func(*swarm.ServiceSpec)) {
	if users := o.usersOf(name); len(users) > 0 {
		var s swarm.Service
		o.expect(http.StatusOK, http.MethodGet, "/services/"+users[o.rng.IntN(len(users))].ID, nil, &s)
		o.tell("%s: %s", s.Spec.Name, what)
		change(&s.Spec)
		o.send(http.MethodPost, updatePath(s)+query, s.Spec, nil)
	}
}

func (o *operator) scaleTo(name string, replicas uint64) {
	o.edit(name, fmt.Sprint("scale to ", replicas), "", func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = &replicas })
}

func (o *operator) scale(name string) { o.scaleTo(name, o.rng.Uint64N(3)) }

// mistypeScale asks for two replicas after a maintenance, and corrects that.
func (o *operator) mistypeScale(name string) {
	for _, replicas := range []uint64{0, 2, 1} {
		o.rest()
		o.scaleTo(name, replicas)
	}
}

func (o *operator) restart(name string) {
	order := []swarm.UpdateOrder{swarm.UpdateOrderStopFirst, swarm.UpdateOrderStartFirst}[o.rng.IntN(2)]
	o.edit(name, "update, "+string(order), "", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ForceUpdate++
		s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Order: order}
	})
}

func (o *operator) dropLabels(name string) {
	o.edit(name, "drop the labels", "", func(s *swarm.ServiceSpec) { s.Labels = map[string]string{store.StackLabel: stackName} })
}

func (o *operator) rollBack(name string) {
	if o.oneIn(2) {
		o.edit(name, "roll back", "&rollback=previous", func(*swarm.ServiceSpec) {})
		return
	}
	o.tell("stack rollback")
	o.send(http.MethodPost, report.RollBackStack.For(stackName).Path, report.RollbackRequest{}, nil)
}

func (o *operator) rename(name string) {
	program := map[string]string{dbVolume: "db", sharedVolume: "app"}[name]
	o.file[program] = fmt.Sprint(program, o.rng.IntN(3))
	o.deploy(o.oneIn(2))
}

func (o *operator) toggleExporter(string) {
	if o.file["exporter"] == "" {
		o.file["exporter"] = "exporter"
	} else {
		delete(o.file, "exporter")
	}
	o.deploy(true)
}

// redeploy removes the stack and deploys it again. In between, the operator may tidy up.
func (o *operator) redeploy(name string) {
	o.tell("stack rm")
	for _, s := range o.deployed {
		o.send(http.MethodDelete, "/services/"+s.ID, nil, nil)
	}
	o.rest()
	[]func(string){o.prune, o.removeVolume, func(string) {}}[o.rng.IntN(3)](name)
	o.deploy(false)
}
