package importer

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/orchestrator/label"
)

// createObjects creates what the services need, and sets the nodes' labels.
func (m Mover) createObjects(ctx context.Context, p Plan) error {
	if err := m.adoptID(ctx); err != nil {
		return fmt.Errorf("record the ID of the Docker swarm: %w", err)
	}
	for _, n := range p.nodes {
		if err := m.updateNode(ctx, n, p.Services); err != nil {
			return fmt.Errorf("node %s: %w", n.name(), err)
		}
	}
	for _, n := range p.networks {
		if err := m.createNetwork(ctx, n); err != nil {
			return fmt.Errorf("network %s: %w", n.Name, err)
		}
	}
	for _, c := range p.configs {
		if _, err := m.To.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: c.Spec}); err != nil {
			return fmt.Errorf("config %s: %w", c.Spec.Name, err)
		}
	}
	if len(p.secrets) == 0 {
		return nil
	}
	m.Logf("reading %s", phrase.Count(len(p.secrets), "secret"))
	values, err := m.readSecrets(ctx, p.secrets)
	if err != nil {
		return fmt.Errorf("read the secrets of the Docker swarm: %w", err)
	}
	for _, s := range p.secrets {
		s.Spec.Data = values[s.ID]
		if _, err := m.To.SecretCreate(ctx, client.SecretCreateOptions{Spec: s.Spec}); err != nil {
			return fmt.Errorf("secret %s: %w", s.Spec.Name, err)
		}
	}
	return nil
}

// adoptID lets the cluster show the ID of the Docker swarm. One that has services keeps its own, since tools may know it by that.
func (m Mover) adoptID(ctx context.Context) error {
	services, err := m.To.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil || len(services.Items) > 0 {
		return err
	}
	old, err := m.From.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return err
	}
	now, err := m.To.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil || now.Swarm.Spec.Labels[label.FormerID] != "" {
		return err
	}
	next := now.Swarm.Spec
	next.Labels = map[string]string{label.FormerID: old.Swarm.ID}
	maps.Copy(next.Labels, now.Swarm.Spec.Labels)
	_, err = m.To.SwarmUpdate(ctx, client.SwarmUpdateOptions{Version: now.Swarm.Version, Spec: next})
	return err
}

// updateNode copies a node's labels and availability to the new cluster, and adds the labels that tie services to their data.
func (m Mover) updateNode(ctx context.Context, n node, services []Service) error {
	if n.target == nil {
		return nil
	}
	labels := n.missingLabels()
	if n.target.Spec.Labels[label.FormerID] == "" {
		labels[label.FormerID] = n.old.ID
	}
	for _, s := range services {
		for _, on := range s.nodes {
			if s.label != "" && on.old.ID == n.old.ID && n.target.Spec.Labels[s.label] != "true" {
				labels[s.label] = "true"
			}
		}
	}
	availability := n.availability()
	if len(labels) == 0 && availability == n.target.Spec.Availability {
		return nil
	}
	now, err := m.To.NodeInspect(ctx, n.target.ID, client.NodeInspectOptions{})
	if err != nil {
		return err
	}
	next := now.Node.Spec
	if next.Labels == nil {
		next.Labels = map[string]string{}
	}
	maps.Copy(next.Labels, labels)
	next.Availability = availability
	_, err = m.To.NodeUpdate(ctx, n.target.ID, client.NodeUpdateOptions{Version: now.Node.Version, Spec: next})
	return err
}

// createNetwork creates a network with the same subnets, because applications may have them in their configuration. If that fails,
// for example because a machine already uses one of them, it lets meshd choose the subnets.
func (m Mover) createNetwork(ctx context.Context, n network.Summary) error {
	o := client.NetworkCreateOptions{
		Driver: n.Driver, Scope: "swarm", Internal: n.Internal, Attachable: n.Attachable, ConfigFrom: n.ConfigFrom.Network,
		IPAM: &network.IPAM{Driver: n.IPAM.Driver, Options: n.IPAM.Options, Config: n.IPAM.Config}, Options: maps.Clone(n.Options), Labels: n.Labels,
	}
	if n.EnableIPv6 {
		o.EnableIPv6 = &n.EnableIPv6
	}
	maps.DeleteFunc(o.Options, func(name, _ string) bool { return strings.HasSuffix(name, ".vxlanid_list") }) // VXLAN IDs assigned by the Docker swarm
	_, err := m.To.NetworkCreate(ctx, n.Name, o)
	if err == nil || len(o.IPAM.Config) == 0 {
		return err
	}
	o.IPAM = nil
	if _, again := m.To.NetworkCreate(ctx, n.Name, o); again != nil {
		return err
	}
	m.Logf("network %s has other addresses than in the Docker swarm, because: %v", n.Name, err)
	return nil
}

// objectIDs maps the names of secrets and configs to their IDs in the new cluster.
type objectIDs struct{ secrets, configs map[string]string }

func (m Mover) ids(ctx context.Context) (objectIDs, error) {
	ids := objectIDs{secrets: map[string]string{}, configs: map[string]string{}}
	secrets, err := m.To.SecretList(ctx, client.SecretListOptions{})
	if err != nil {
		return ids, err
	}
	for _, s := range secrets.Items {
		ids.secrets[s.Spec.Name] = s.ID
	}
	configs, err := m.To.ConfigList(ctx, client.ConfigListOptions{})
	for _, c := range configs.Items {
		ids.configs[c.Spec.Name] = c.ID
	}
	return ids, err
}

// insert replaces the Docker swarm's secret and config IDs in s with those of the new cluster.
func (ids objectIDs) insert(s *swarm.ServiceSpec) {
	c := s.TaskTemplate.ContainerSpec
	old := map[string]string{}
	for _, r := range c.Secrets {
		r.SecretID = ids.secrets[r.SecretName]
	}
	for _, r := range c.Configs {
		old[r.ConfigID] = ids.configs[r.ConfigName]
		r.ConfigID = ids.configs[r.ConfigName]
	}
	if p := c.Privileges; p != nil && p.CredentialSpec != nil && p.CredentialSpec.Config != "" {
		p.CredentialSpec.Config = old[p.CredentialSpec.Config]
	}
}
