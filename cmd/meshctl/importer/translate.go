package importer

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/spec"
)

// builder makes the parts of a plan.
type builder struct {
	from, to Swarm
	nodes    []node
}

func newBuilder(from, to Swarm) *builder {
	return &builder{from: from, to: to, nodes: matchNodes(from.Nodes, to.Nodes)}
}

// service decides how a service moves, and translates its spec.
func (b *builder) service(old swarm.Service) Service {
	s := Service{Old: old, shared: b.sharedBy(old.Spec)}
	if i := slices.IndexFunc(b.to.Services, func(h swarm.Service) bool { return h.Spec.Name == old.Spec.Name }); i >= 0 {
		s.Strategy = Moved
		if stoppedByRevert(b.to.Services[i]) {
			s.Notes = []string{interruptedRevert}
		}
		return s
	}
	was, err := stoppedState(old)
	if err != nil {
		s.Strategy, s.Notes = Stays, []string{err.Error()}
		return s
	}
	s.Spec = copySpec(restored(old.Spec, was))
	s.running, s.nodes = b.placementOf(old.ID, was)
	s.slots = b.slotsOf(old.ID)
	if reason := b.translate(&s); reason != "" {
		s.Strategy, s.Notes = Stays, []string{reason}
		return s
	}
	b.keepData(&s)
	if s.Strategy == StopFirst && was == nil {
		s.Notes = append(s.Notes, b.pause(old))
	}
	return s
}

func copySpec(s swarm.ServiceSpec) swarm.ServiceSpec {
	var out swarm.ServiceSpec
	raw, err := json.Marshal(s)
	if err == nil {
		err = json.Unmarshal(raw, &out)
	}
	if err != nil {
		panic(err) // the spec itself comes from JSON
	}
	return out
}

// placementOf returns how many tasks of a service run, and on which nodes. For a service that an import has stopped, it returns the saved
// state.
func (b *builder) placementOf(id string, was *stopped) (running int, on []node) {
	var ids []string
	if was != nil {
		running, ids = was.Running, was.Nodes
	}
	for _, t := range b.from.Tasks {
		if was == nil && t.ServiceID == id && isRunning(t) {
			running, ids = running+1, append(ids, t.NodeID)
		}
	}
	for _, n := range b.nodes {
		if slices.Contains(ids, n.old.ID) {
			on = append(on, n)
		}
	}
	return running, on
}

// slotsOf returns the node in the new cluster for each slot of a service whose task runs.
func (b *builder) slotsOf(id string) map[int]string {
	out := map[int]string{}
	for _, t := range b.from.Tasks {
		if t.ServiceID != id || !isRunning(t) {
			continue
		}
		if i := slices.IndexFunc(b.nodes, func(n node) bool { return n.old.ID == t.NodeID && n.target != nil }); i >= 0 {
			out[t.Slot] = b.nodes[i].target.ID
		}
	}
	return out
}

func isRunning(t swarm.Task) bool {
	return t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning
}

// translate rewrites the parts of a spec that are specific to the Docker swarm. It returns why the service cannot move, or "".
func (b *builder) translate(s *Service) (reason string) {
	task := &s.Spec.TaskTemplate
	task.ForceUpdate = 0
	switch {
	case task.ContainerSpec == nil:
		return "it runs a plugin, not a container"
	case spec.IsJob(s.Spec.Mode):
		return "it is a job, and would run again: create it here when it shall"
	}
	for i, n := range task.Networks {
		name, reason := b.networkName(n.Target)
		if reason != "" {
			return reason
		}
		task.Networks[i].Target = name
	}
	for _, r := range task.ContainerSpec.Secrets {
		if reason := b.secretStays(r.SecretID); reason != "" {
			return fmt.Sprintf("secret %s %s", r.SecretName, reason)
		}
	}
	for _, m := range task.ContainerSpec.Mounts {
		if m.Type == mount.TypeCluster {
			return fmt.Sprintf("volume %s is a cluster volume", m.Source)
		}
	}
	if task.Placement != nil {
		for i, c := range task.Placement.Constraints {
			if task.Placement.Constraints[i], reason = b.constraint(c); reason != "" {
				return reason
			}
		}
	}
	b.keepPorts(s)
	checked := copySpec(s.Spec)
	if err := spec.ValidateService(&checked); err != nil {
		return err.Error()
	}
	return ""
}

// secretStays returns why a secret cannot move, or "". If the new cluster has a secret with the same name, that one is used.
func (b *builder) secretStays(id string) (reason string) {
	i := slices.IndexFunc(b.from.Secrets, func(o swarm.Secret) bool { return o.ID == id })
	switch {
	case i < 0:
		return "does not exist any more"
	case slices.ContainsFunc(b.to.Secrets, func(h swarm.Secret) bool { return h.Spec.Name == b.from.Secrets[i].Spec.Name }):
		return ""
	case b.from.Secrets[i].Spec.Driver != nil:
		return "comes from an external store: create it here"
	case b.from.Secrets[i].Spec.Templating != nil:
		return "is a template, which the Docker swarm shows to tasks only when it is filled in: create it here"
	}
	return ""
}

// networkName returns the name of a network of the Docker swarm, or why it cannot move.
func (b *builder) networkName(id string) (name, reason string) {
	i := slices.IndexFunc(b.from.Networks, func(n network.Summary) bool { return n.ID == id || n.Name == id })
	switch {
	case i >= 0:
		return b.from.Networks[i].Name, ""
	case isPredefined(id):
		return id, ""
	}
	return "", fmt.Sprintf("its network %s does not exist any more", id)
}

// isPredefined reports whether a network is one of the engine's predefined networks.
func isPredefined(name string) bool { return spec.Predefined[name] }

// constraint translates node IDs in a placement constraint. It returns why the service cannot move if the new cluster lacks the
// required node or role.
func (b *builder) constraint(text string) (translated, reason string) {
	if role, found := strings.CutPrefix(strings.ReplaceAll(text, " ", ""), "node.role=="); found {
		if !slices.ContainsFunc(b.to.Nodes, func(n swarm.Node) bool { return string(n.Spec.Role) == role }) {
			return "", fmt.Sprintf("no node here is a %s: change that with \"meshctl node promote\" or \"demote\"", role)
		}
	}
	for _, n := range b.nodes {
		if !strings.Contains(text, n.old.ID) {
			continue
		}
		if n.target == nil {
			return "", fmt.Sprintf("it belongs on %s, where meshd does not run", n.name())
		}
		return strings.ReplaceAll(text, n.old.ID, n.target.ID), ""
	}
	return text, ""
}

// keepPorts keeps the published ports that the Docker swarm assigned automatically, because clients already use them.
func (b *builder) keepPorts(s *Service) {
	if s.Spec.EndpointSpec == nil {
		return
	}
	ports := s.Spec.EndpointSpec.Ports
	for i, p := range ports {
		if p.PublishedPort != 0 || p.PublishMode == swarm.PortConfigPublishModeHost {
			continue
		}
		for _, chosen := range s.Old.Endpoint.Ports {
			taken := slices.ContainsFunc(ports, func(o swarm.PortConfig) bool {
				return o.PublishedPort == chosen.PublishedPort && o.Protocol == chosen.Protocol
			})
			if chosen.TargetPort == p.TargetPort && chosen.Protocol == p.Protocol && !taken {
				ports[i].PublishedPort = chosen.PublishedPort
				break
			}
		}
	}
}

// keepData ties a service to the nodes that hold its data, marks it StopFirst if it writes data, and adds notes for the user.
func (b *builder) keepData(s *Service) {
	if data := dataMounts(s.Spec); len(data) > 0 {
		s.Strategy = StopFirst
		s.Notes = append(s.Notes, fmt.Sprintf("only one may write to %s", strings.Join(sources(data), ", ")))
	}
	if slot := s.lostSlot(); slot > 0 {
		s.Strategy, s.Notes = Stays, []string{fmt.Sprintf("its replicas would get other slots, and the data of slot %d no task: scale it to %[1]d first", slot)}
		return
	}
	local := localMounts(s.Spec)
	if len(local) == 0 || s.Spec.Mode.Global != nil || len(s.nodes) == len(b.nodes) {
		return
	}
	if len(s.nodes) == 0 {
		s.Notes = append(s.Notes, fmt.Sprintf("no task runs: check that its node has %s", strings.Join(sources(local), ", ")))
		return
	}
	var names []string
	for _, n := range s.nodes {
		if n.target == nil {
			s.Strategy, s.Notes = Stays, []string{fmt.Sprintf("its data is on %s, where meshd does not run", n.name())}
			return
		}
		names = append(names, n.name())
	}
	s.restrictTo(s.nodes)
	s.Notes = append(s.Notes, fmt.Sprintf("stays on %s, which has its data", strings.Join(names, ", ")))
}

func sources(mounts []mount.Mount) []string {
	var out []string
	for _, m := range mounts {
		out = append(out, m.Source)
	}
	return out
}

// restrictTo constrains the service to nodes. Constraints cannot express "or", so several nodes are selected by a label.
func (s *Service) restrictTo(nodes []node) {
	constraint := "node.id==" + nodes[0].target.ID
	if len(nodes) > 1 {
		s.label = "data-of." + s.Name()
		constraint = "node.labels." + s.label + "==true"
	}
	if s.Spec.TaskTemplate.Placement == nil {
		s.Spec.TaskTemplate.Placement = &swarm.Placement{}
	}
	p := s.Spec.TaskTemplate.Placement
	if !slices.Contains(p.Constraints, constraint) {
		p.Constraints = append(p.Constraints, constraint)
	}
}

// pause returns a note on a service's expected downtime, based on how long its current tasks took to start.
func (b *builder) pause(old swarm.Service) string {
	var longest time.Duration
	for _, t := range b.from.Tasks {
		if t.ServiceID == old.ID && t.Status.State == swarm.TaskStateRunning {
			longest = max(longest, t.Status.Timestamp.Sub(t.CreatedAt))
		}
	}
	grace := 10 * time.Second
	if c := old.Spec.TaskTemplate.ContainerSpec; c != nil && c.StopGracePeriod != nil {
		grace = *c.StopGracePeriod
	}
	if longest <= 0 {
		return "no task runs now"
	}
	return fmt.Sprintf("pause: its start, last time %s, and its stop, at most %s", max(longest.Round(time.Second), time.Second), grace)
}
