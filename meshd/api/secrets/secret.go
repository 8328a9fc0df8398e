// Package secrets handles requests for secrets and configs.
package secrets

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// Routes returns the routes of all handlers.
func Routes(n member.Node) (table []wire.Route) {
	get, post, del := http.MethodGet, http.MethodPost, http.MethodDelete
	m := func(f member.ManagerHandler) wire.Handler { return member.OnManager(n, f) }
	secrets, configs := secretHandlers(), configHandlers()
	for _, d := range []payloadHandlers{secrets, configs} {
		base := "/" + d.kind + "s"
		table = append(table,
			wire.NewRoute(get, base, m(d.list), access.View),
			wire.NewRoute(post, base+"/create", m(d.create), access.Deploy),
			wire.NewRoute(get, base+"/*", m(d.inspect), access.View),
			wire.NewRoute(del, base+"/*", m(d.remove), access.Deploy),
			wire.NewRoute(post, base+"/*/update", m(d.update), access.Deploy))
	}
	return append(table,
		member.Handle(n, report.UpdateSecretData, secrets.updateData),
		member.Handle(n, report.UpdateConfigData, configs.updateData))
}

// payload is a secret or a config. SecretSpec has all fields of ConfigSpec.
type payload struct {
	object store.Object
	id     string
	meta   swarm.Meta
	spec   swarm.SecretSpec
}

// payloadHandlers handles requests for secrets or for configs. The two kinds differ only in the fields below.
type payloadHandlers struct {
	kind string
	// maxSize is the maximum size of an object's data in bytes, maxCount the maximum number of objects.
	maxSize, maxCount int

	all func(*store.View) []payload
	// exact returns the payload with an ID or else a name, or none.
	exact func(v *store.View, id, name string) []payload
	// object returns the store's object for a payload.
	object func(payload) store.Object
	// view returns a payload in Docker's format, without the data of secrets.
	view func(payload) any
}

func secretHandlers() payloadHandlers {
	return payloadHandlers{
		kind: "secret", maxSize: limits.Secret, maxCount: limits.Secrets,
		all: func(v *store.View) []payload { return ofSecrets(v.Secrets()...) },
		exact: func(v *store.View, id, name string) []payload {
			return ofSecrets(cmp.Or(v.Secret(id), v.SecretByName(name)))
		},
		object: func(p payload) store.Object {
			return &store.Secret{Secret: swarm.Secret{ID: p.id, Meta: p.meta, Spec: p.spec}}
		},
		view: func(p payload) any {
			p.spec.Data = nil
			return swarm.Secret{ID: p.id, Meta: p.meta, Spec: p.spec}
		},
	}
}

func configHandlers() payloadHandlers {
	spec := func(s swarm.SecretSpec) swarm.ConfigSpec {
		return swarm.ConfigSpec{Annotations: s.Annotations, Data: s.Data, Templating: s.Templating}
	}
	return payloadHandlers{
		kind: "config", maxSize: limits.Config, maxCount: limits.Configs,
		all: func(v *store.View) []payload { return ofConfigs(v.Configs()...) },
		exact: func(v *store.View, id, name string) []payload {
			return ofConfigs(cmp.Or(v.Config(id), v.ConfigByName(name)))
		},
		object: func(p payload) store.Object {
			return &store.Config{Config: swarm.Config{ID: p.id, Meta: p.meta, Spec: spec(p.spec)}}
		},
		view: func(p payload) any { return swarm.Config{ID: p.id, Meta: p.meta, Spec: spec(p.spec)} },
	}
}

// ofSecrets and ofConfigs skip nil.
func ofSecrets(all ...*store.Secret) (out []payload) {
	for _, o := range all {
		if o != nil {
			out = append(out, payload{o, o.ID, o.Meta, o.Spec})
		}
	}
	return out
}

func ofConfigs(all ...*store.Config) (out []payload) {
	for _, o := range all {
		if o != nil {
			s := swarm.SecretSpec{Annotations: o.Spec.Annotations, Data: o.Spec.Data, Templating: o.Spec.Templating}
			out = append(out, payload{o, o.ID, o.Meta, s})
		}
	}
	return out
}

func (h payloadHandlers) find(v *store.View, ref string) (payload, error) {
	if found := h.exact(v, ref, ref); found != nil {
		return found[0], nil
	}
	all := h.all(v)
	objects := make([]store.Object, len(all))
	names := make(map[string]string, len(all))
	for i, p := range all {
		objects[i], names[p.id] = p.object, p.spec.Name
	}
	o, err := lookup.Find(h.kind, ref, objects, func(o store.Object) string { return names[o.Key()] })
	if err != nil {
		return payload{}, err
	}
	return all[slices.Index(objects, o)], nil
}

func (h payloadHandlers) viewFor(r *http.Request, p payload) any {
	if !access.UserOf(r.Context()).Role.Includes(access.Deployer) {
		p.spec.Data = nil
	}
	p.spec.Labels = wire.OrEmpty(p.spec.Labels)
	return h.view(p)
}

func (h payloadHandlers) list(w http.ResponseWriter, r *http.Request, c member.Control) error {
	f, err := wire.ParseFilters(r, "id", "name", "names", "label")
	if err != nil {
		return err
	}
	out := []any{}
	c.Store().View(func(v *store.View) {
		for _, p := range h.all(v) {
			if f.MatchPrefix("id", p.id) && f.MatchPrefix("name", p.spec.Name) && f.Match("names", p.spec.Name) && f.MatchLabels("label", p.spec.Labels) {
				out = append(out, h.viewFor(r, p))
			}
		}
	})
	wire.ReplyList(w, out)
	return nil
}

func (h payloadHandlers) inspect(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var out any
	err := lookup.View(c.Store(), func(v *store.View) error {
		p, err := h.find(v, r.PathValue("id"))
		if err == nil {
			out = h.viewFor(r, p)
		}
		return err
	})
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}

// findOwn finds the payload that a request changes. It refuses before any data is compared, so that no response confirms a guess.
func (h payloadHandlers) findOwn(tx *store.Tx, r *http.Request) (payload, error) {
	p, err := h.find(tx.Visible(), r.PathValue("id"))
	return p, cmp.Or(err, scope.Need(access.UserOf(r.Context()), access.Deployer, p.spec.Labels[store.StackLabel], "changing "+h.kind+" "+p.spec.Name))
}

func (h payloadHandlers) create(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var want swarm.SecretSpec
	if err := wire.DecodeBody(w, r, &want); err != nil {
		return err
	}
	if err := spec.ValidateSecret(h.kind, h.maxSize, want); err != nil {
		return err
	}
	want.Labels = wire.OrEmpty(want.Labels)
	p := payload{id: store.NewID(), spec: want}
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		stack := want.Labels[store.StackLabel]
		own := tx.Visible().SeesStack(stack) && strings.HasPrefix(want.Name, stack+"_") // the scope refuses other names, whether they exist or not
		if same := h.exact(tx.View, "", want.Name); same != nil && (own || tx.Visible().Sees(same[0].object)) {
			return fault.New(http.StatusConflict, "%s %s already exists", h.kind, want.Name)
		}
		tx.Create(h.object(p))
		return tx.CheckQuota(func(v *store.View) (bool, error) {
			all, earlier := h.all(v), h.earlierSize(v)
			ample := store.Ample(1, h.maxCount-len(all)) && store.Ample(len(want.Data), limits.Data-earlier-sizeOf(all))
			return ample, cmp.Or(h.checkSize(all, earlier+len(want.Data)), spec.CheckObjectCount(h.kind, len(all), h.maxCount))
		})
	})
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusCreated, swarm.SecretCreateResponse{ID: p.id})
	return nil
}

func (h payloadHandlers) update(w http.ResponseWriter, r *http.Request, c member.Control) error {
	base, err := wire.BaseVersion(r)
	if err != nil {
		return err
	}
	var want swarm.SecretSpec
	if err := wire.DecodeBody(w, r, &want); err != nil {
		return err
	}
	if err := spec.CheckLabels("Labels", want.Labels); err != nil {
		return err
	}
	err = store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		p, err := h.findOwn(tx, r)
		if err != nil {
			return err
		}
		// A stack file may name an object twice. The second request then has a version that only the draft knows.
		repeated := c.Store().IsDraft() && slices.Equal(want.Data, p.spec.Data) && maps.Equal(want.Labels, p.spec.Labels)
		if !tx.Current(p.object, base) && !repeated {
			return store.ErrSequence
		}
		stack := p.spec.Labels[store.StackLabel]
		switch {
		case want.Name != p.spec.Name:
			return fault.Invalid("only updates to Labels are allowed: the name of %s cannot change", p.spec.Name)
		case want.Data == nil:
		case stack != "" && stack == want.Labels[store.StackLabel]:
			p.spec.Data, p.spec.Templating = want.Data, want.Templating
		case stack != "" && want.Labels[store.StackLabel] != "" && (!slices.Equal(want.Data, p.spec.Data) ||
			owner.HasUsers(tx.View, stack) && strings.HasPrefix(want.Name, stack+"_")): // its services would get the later data of the other stack
			return fault.Invalid("only updates to Labels are allowed: %s %s belongs to stack %s, so choose another name", h.kind, p.spec.Name, stack)
		case !slices.Equal(want.Data, p.spec.Data):
			return fault.Invalid(`only updates to Labels are allowed: to change the data, run "meshctl %s update %s FILE"`, h.kind, p.spec.Name)
		}
		p.spec.Labels = wire.OrEmpty(maps.Clone(want.Labels))
		return h.save(tx, p)
	})
	if err != nil {
		return err
	}
	return wire.ReplyOK(w)
}

func (h payloadHandlers) remove(w http.ResponseWriter, r *http.Request, c member.Control) error {
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		p, err := h.findOwn(tx, r)
		if err != nil {
			return err
		}
		if users := usersOf(tx.Visible(), p.id); len(users) > 0 { // the scope refuses for hidden ones
			word := "service"
			if len(users) > 1 {
				word = "services"
			}
			return fault.Invalid("%s '%s' is in use by the following %s: %s", h.kind, p.spec.Name, word, strings.Join(users, ", "))
		}
		if _, secret := p.object.(*store.Secret); secret && tx.Cluster() != nil && tx.Cluster().Spec.Labels[label.ACMEBinding] == p.spec.Name {
			return fault.Invalid(`secret '%s' is in use for external account binding: run "meshctl swarm update --acme-eab=" first`, p.spec.Name)
		}
		tx.Remove(p.object)
		return nil
	})
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// usersOf returns the names of the services that use a payload, or that would use it after an automatic rollback.
func usersOf(v *store.View, id string) []string {
	var out []string
	for _, s := range byPayload.Find(v, id) {
		out = append(out, s.Spec.Name)
	}
	return out
}

var byPayload = store.IndexServices("payload", func(s *store.Service) (ids []string) {
	for _, one := range s.PossibleSpecs() {
		if c := one.TaskTemplate.ContainerSpec; c != nil {
			for _, r := range c.Secrets {
				ids = append(ids, r.SecretID)
			}
			for _, r := range c.Configs {
				ids = append(ids, r.ConfigID)
			}
		}
	}
	return ids
})
