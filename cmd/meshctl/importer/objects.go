package importer

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// objects adds the nodes to the plan, and the networks, secrets and configs that its services use. If all is set, it also adds
// unused ones.
func (b *builder) objects(p *Plan, all bool) {
	p.nodes = b.nodes
	for _, n := range b.nodes {
		p.Objects = append(p.Objects, n.object())
	}
	var networks, secrets, configs []string
	for _, s := range p.Services {
		if !s.moves() {
			continue
		}
		for _, n := range s.Spec.TaskTemplate.Networks {
			networks = append(networks, n.Target)
		}
		for _, r := range s.Spec.TaskTemplate.ContainerSpec.Secrets {
			secrets = append(secrets, r.SecretName)
		}
		for _, r := range s.Spec.TaskTemplate.ContainerSpec.Configs {
			configs = append(configs, r.ConfigName)
		}
	}
	for _, n := range b.from.Networks {
		if !n.Ingress && !isPredefined(n.Name) && (all || slices.Contains(networks, n.Name)) {
			b.network(p, n)
		}
	}
	for _, s := range b.from.Secrets {
		if all || slices.Contains(secrets, s.Spec.Name) {
			b.secret(p, s)
		}
	}
	for _, c := range b.from.Configs {
		if all || slices.Contains(configs, c.Spec.Name) {
			b.config(p, c)
		}
	}
}

func (b *builder) network(p *Plan, n network.Summary) {
	o := Object{Kind: "network", Name: n.Name}
	i := slices.IndexFunc(b.to.Networks, func(h network.Summary) bool { return h.Name == n.Name })
	if i >= 0 {
		existing := b.to.Networks[i]
		if n.Internal && !existing.Internal {
			o.Notes = append(o.Notes, "is internal there and not here")
		}
		if encrypted(n) && !encrypted(existing) {
			o.Notes = append(o.Notes, "is encrypted there and not here")
		}
	}
	if o.Changes = i < 0; o.Changes {
		p.networks = append(p.networks, n)
		if n.Attachable {
			o.Notes = append(o.Notes, "containers of \"docker run\" stay on the old one: start them again through meshd")
		}
	}
	p.Objects = append(p.Objects, o)
}

// encrypted reports whether a network has Docker's option for encryption. Every value except "false" enables it.
func encrypted(n network.Summary) bool {
	value, set := n.Options["encrypted"]
	on, err := strconv.ParseBool(value)
	return set && (err != nil || on)
}

func (b *builder) secret(p *Plan, s swarm.Secret) {
	o := Object{Kind: "secret", Name: s.Spec.Name}
	i := slices.IndexFunc(b.to.Secrets, func(h swarm.Secret) bool { return h.Spec.Name == s.Spec.Name })
	reason := b.secretStays(s.ID)
	switch {
	case i >= 0 && b.to.Secrets[i].CreatedAt.Before(s.CreatedAt):
		o.Notes = append(o.Notes, "the one here is older than the one there: if the value has changed, remove it here first")
	case i >= 0:
	case reason != "":
		o.Notes = append(o.Notes, reason)
	default:
		o.Changes = true
		p.secrets = append(p.secrets, s)
	}
	p.Objects = append(p.Objects, o)
}

func (b *builder) config(p *Plan, c swarm.Config) {
	o := Object{Kind: "config", Name: c.Spec.Name}
	i := slices.IndexFunc(b.to.Configs, func(h swarm.Config) bool { return h.Spec.Name == c.Spec.Name })
	switch {
	case i < 0:
		o.Changes = true
		p.configs = append(p.configs, c)
	case !bytes.Equal(b.to.Configs[i].Spec.Data, c.Spec.Data):
		o.Notes = append(o.Notes, "has another content here than there: remove it here first if that is wrong")
	}
	p.Objects = append(p.Objects, o)
}
