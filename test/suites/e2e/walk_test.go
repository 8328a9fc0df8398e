package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// A walk creates, inspects, updates and removes objects without pauses. It compares each answer with the result of a simple model of the swarm.

// seen is an object as returned by an inspection.
type seen struct {
	id string
	// label is the value of the object's label, which the walk changes with each update.
	label string
	// replicas is only set for services.
	replicas uint64
	// change updates the object on the basis of this inspection.
	change func(api *client.Client, label string, replicas uint64) error
}

// sort is a kind of object, with its calls.
type sort struct {
	name    string
	create  func(api *client.Client, name string, w *walk) (id string, err error)
	inspect func(api *client.Client, ref string) (seen, error)
	remove  func(api *client.Client, ref string) error
	// updated is true if objects of the kind can be updated.
	updated bool
}

// model is the expected state of one object.
type model struct {
	id, label string
	replicas  uint64
	// fresh is the inspection after the last change, and stale the one before it.
	fresh, stale *seen
}

// walk uses one or more clients to change a few objects.
type walk struct {
	ctx  context.Context
	apis []*client.Client
	rand *rand.Rand
	// name is the name of all objects. port is the published port of the service.
	name  string
	port  uint32
	image string
	steps int
	have  map[string]*model // by kind; missing if there is no object
	// uses contains the kinds of objects that the service uses.
	uses map[string]bool
	// told contains the expected events of creations and removals.
	told []string
}

var serviceSort = "service"

func (w *walk) label() map[string]string { return map[string]string{"walk": strconv.Itoa(w.steps)} }

func (w *walk) sorts() []sort {
	ctx := w.ctx
	return []sort{{
		name: "network",
		create: func(api *client.Client, name string, w *walk) (string, error) {
			r, err := api.NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: "overlay", Attachable: true, Labels: w.label()})
			return r.ID, err
		},
		inspect: func(api *client.Client, ref string) (seen, error) {
			r, err := api.NetworkInspect(ctx, ref, client.NetworkInspectOptions{})
			return seen{id: r.Network.ID, label: r.Network.Labels["walk"]}, err
		},
		remove: func(api *client.Client, ref string) error {
			_, err := api.NetworkRemove(ctx, ref, client.NetworkRemoveOptions{})
			return err
		},
	}, {
		name: "secret", updated: true,
		create: func(api *client.Client, name string, w *walk) (string, error) {
			spec := swarm.SecretSpec{Annotations: swarm.Annotations{Name: name, Labels: w.label()}, Data: []byte("sesame")}
			r, err := api.SecretCreate(ctx, client.SecretCreateOptions{Spec: spec})
			return r.ID, err
		},
		inspect: func(api *client.Client, ref string) (seen, error) {
			r, err := api.SecretInspect(ctx, ref, client.SecretInspectOptions{})
			o := r.Secret
			return seen{id: o.ID, label: o.Spec.Labels["walk"], change: func(api *client.Client, label string, _ uint64) error {
				o.Spec.Labels = map[string]string{"walk": label}
				_, err := api.SecretUpdate(ctx, o.ID, client.SecretUpdateOptions{Version: o.Version, Spec: o.Spec})
				return err
			}}, err
		},
		remove: func(api *client.Client, ref string) error {
			_, err := api.SecretRemove(ctx, ref, client.SecretRemoveOptions{})
			return err
		},
	}, {
		name: "config", updated: true,
		create: func(api *client.Client, name string, w *walk) (string, error) {
			spec := swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name, Labels: w.label()}, Data: []byte("plain")}
			r, err := api.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: spec})
			return r.ID, err
		},
		inspect: func(api *client.Client, ref string) (seen, error) {
			r, err := api.ConfigInspect(ctx, ref, client.ConfigInspectOptions{})
			o := r.Config
			return seen{id: o.ID, label: o.Spec.Labels["walk"], change: func(api *client.Client, label string, _ uint64) error {
				o.Spec.Labels = map[string]string{"walk": label}
				_, err := api.ConfigUpdate(ctx, o.ID, client.ConfigUpdateOptions{Version: o.Version, Spec: o.Spec})
				return err
			}}, err
		},
		remove: func(api *client.Client, ref string) error {
			_, err := api.ConfigRemove(ctx, ref, client.ConfigRemoveOptions{})
			return err
		},
	}, {
		name: serviceSort, updated: true,
		create: func(api *client.Client, name string, w *walk) (string, error) {
			r, err := api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: w.service(name)})
			return r.ID, err
		},
		inspect: func(api *client.Client, ref string) (seen, error) {
			r, err := api.ServiceInspect(ctx, ref, client.ServiceInspectOptions{})
			if err != nil {
				return seen{}, err
			}
			o := r.Service
			return seen{id: o.ID, label: o.Spec.Labels["walk"], replicas: *o.Spec.Mode.Replicated.Replicas, change: func(api *client.Client, label string, replicas uint64) error {
				spec := o.Spec
				if label != spec.Labels["walk"] { // otherwise only the number of replicas changes
					c := *spec.TaskTemplate.ContainerSpec
					c.Env = []string{"WALK=" + label}
					spec.TaskTemplate.ContainerSpec, spec.Labels = &c, map[string]string{"walk": label}
				}
				spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
				_, err := api.ServiceUpdate(ctx, o.ID, client.ServiceUpdateOptions{Version: o.Version, Spec: spec})
				return err
			}}, nil
		},
		remove: func(api *client.Client, ref string) error {
			_, err := api.ServiceRemove(ctx, ref, client.ServiceRemoveOptions{})
			return err
		},
	}}
}

// service returns a spec that publishes a port and uses the existing objects of the other kinds.
func (w *walk) service(name string) swarm.ServiceSpec {
	replicas, grace := uint64(1), patience/100
	spec := swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: name, Labels: w.label()},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
		UpdateConfig: &swarm.UpdateConfig{Monitor: patience / 100}, // all at once
	}
	if w.have[serviceSort] == nil { // otherwise the name should be refused, not the port
		spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{Protocol: network.TCP, TargetPort: 8080, PublishedPort: w.port}}}
	}
	c := &swarm.ContainerSpec{Image: w.image, StopGracePeriod: &grace}
	if o := w.have["secret"]; o != nil {
		file := &swarm.SecretReferenceFileTarget{Name: "secret", UID: "0", GID: "0", Mode: 0o400}
		c.Secrets = []*swarm.SecretReference{{SecretID: o.id, SecretName: w.name, File: file}}
	}
	if o := w.have["config"]; o != nil {
		file := &swarm.ConfigReferenceFileTarget{Name: "/config", UID: "0", GID: "0", Mode: 0o444}
		c.Configs = []*swarm.ConfigReference{{ConfigID: o.id, ConfigName: w.name, File: file}}
	}
	spec.TaskTemplate.ContainerSpec = c
	if w.have["network"] != nil {
		spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: w.name}}
	}
	return spec
}

// calls returns the calls of all kinds by name.
func (w *walk) calls() map[string]func(api *client.Client) error {
	out := map[string]func(api *client.Client) error{}
	for _, s := range w.sorts() {
		out[s.name+" create"] = func(api *client.Client) error { return w.create(api, s) }
		out[s.name+" inspect"] = func(api *client.Client) error { return w.inspect(api, s) }
		out[s.name+" remove"] = func(api *client.Client) error { return w.remove(api, s) }
		if s.updated {
			out[s.name+" update"] = func(api *client.Client) error { return w.update(api, s, false) }
		}
		if s.name == serviceSort {
			out[s.name+" scale"] = func(api *client.Client) error { return w.update(api, s, true) }
		}
	}
	return out
}

// allPairs runs the calls in an order in which each call follows each other one, and itself, exactly once.
func (w *walk) allPairs() error {
	calls := w.calls()
	names := slices.Sorted(maps.Keys(calls))
	last := ""
	for _, i := range circuit(len(names), w.rand) {
		if err := w.step(names[i], calls[names[i]]); err != nil {
			return fmt.Errorf("after %s: %w", last, err)
		}
		last = names[i]
	}
	return nil
}

func (w *walk) step(name string, call func(api *client.Client) error) error {
	w.steps++
	if err := call(w.apis[w.rand.IntN(len(w.apis))]); err != nil {
		return fmt.Errorf("%s (step %d): %w", name, w.steps, err)
	}
	return nil
}

// circuit returns an order of n elements in which each element follows each other one, and itself, exactly once. It is an Eulerian circuit, found by
// Hierholzer's algorithm.
func circuit(n int, r *rand.Rand) []int {
	next := make([][]int, n)
	for i := range next {
		next[i] = r.Perm(n)
	}
	path, out := []int{r.IntN(n)}, []int(nil)
	for len(path) > 0 {
		at := path[len(path)-1]
		if len(next[at]) == 0 {
			out, path = append(out, at), path[:len(path)-1]
			continue
		}
		path, next[at] = append(path, next[at][0]), next[at][1:]
	}
	slices.Reverse(out)
	return out
}

func (w *walk) create(api *client.Client, s sort) error {
	id, err := s.create(api, w.name, w)
	if w.have[s.name] != nil {
		return refusal(err, errdefs.IsConflict, "")
	}
	if err != nil {
		return err
	}
	w.have[s.name] = &model{id: id, label: strconv.Itoa(w.steps), replicas: 1}
	w.told = append(w.told, s.name+" create "+id)
	if s.name == serviceSort {
		w.uses = map[string]bool{}
		for other := range w.have {
			w.uses[other] = true
		}
	}
	return nil
}

func (w *walk) inspect(api *client.Client, s sort) error {
	got, err := s.inspect(api, w.name)
	o := w.have[s.name]
	switch {
	case o == nil:
		return refusal(err, errdefs.IsNotFound, "")
	case err != nil:
		return err
	case got.id != o.id || got.label != o.label || s.name == serviceSort && got.replicas != o.replicas:
		return fmt.Errorf("inspect returns %+v, want %+v", got, *o)
	}
	o.fresh = &got
	return nil
}

// update changes an object on the basis of the last inspection. An update on the basis of an inspection before the last change must be refused.
func (w *walk) update(api *client.Client, s sort, scale bool) error {
	o := w.have[s.name]
	if o == nil {
		_, err := s.inspect(api, w.name)
		return refusal(err, errdefs.IsNotFound, "")
	}
	if o.stale != nil {
		if err := refusal(o.stale.change(api, "stale", 5), errdefs.IsInternal, "update out of sequence"); err != nil {
			return err
		}
	}
	if o.fresh == nil {
		if err := w.inspect(api, s); err != nil {
			return err
		}
	}
	label, replicas := o.label, o.replicas
	if scale {
		replicas = replicas%3 + 1
	} else {
		label = strconv.Itoa(w.steps)
	}
	if err := o.fresh.change(api, label, replicas); err != nil {
		return err
	}
	o.label, o.replicas, o.stale, o.fresh = label, replicas, o.fresh, nil
	return nil
}

func (w *walk) remove(api *client.Client, s sort) error {
	err := s.remove(api, w.name)
	o := w.have[s.name]
	switch {
	case o == nil:
		return refusal(err, errdefs.IsNotFound, "")
	case s.name != serviceSort && w.have[serviceSort] != nil && w.uses[s.name]:
		return refusal(err, errdefs.IsInvalidArgument, "in use by")
	case err != nil:
		return err
	}
	delete(w.have, s.name)
	w.told = append(w.told, s.name+" remove "+o.id)
	return nil
}

// refusal returns an error unless err is the expected error of a refused call.
func refusal(err error, is func(error) bool, text string) error {
	if err == nil {
		return errors.New("the call succeeded, want an error")
	}
	if !is(err) || !strings.Contains(err.Error(), text) {
		return fmt.Errorf("unexpected error: %w", err)
	}
	return nil
}
