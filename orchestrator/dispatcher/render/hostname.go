package render

import (
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placeholder"
	"github.com/meshd/meshd/orchestrator/store"
)

// hostname returns the hostname from the service's template. claimed says that it contains values
// that the task's node reported. The name is empty if the template cannot be expanded here, or if
// the node has no right to the resulting name.
func hostname(v *store.View, t *store.Task) (name string, claimed bool) {
	spec := v.Spec(t.ServiceID, t.SpecVersion)
	if spec == nil || spec.Template.ContainerSpec == nil {
		return "", false
	}
	h := spec.Template.ContainerSpec.Hostname
	if !strings.Contains(h, "{{") {
		return h, false
	}
	values := valuesOf(v, t)
	name, err := placeholder.ExpandPlain(h, values)
	if err != nil {
		return "", false
	}
	differs := func() bool {
		without, err := placeholder.ExpandPlain(h, values)
		return err != nil || without != name
	}
	values.Node.Hostname = ""
	if n := v.Node(t.NodeID); n != nil && n.HostnameTaken() && differs() {
		return "", false // it contains a hostname that belongs to another node
	}
	values.Node.Platform = swarm.Platform{}
	if !differs() {
		return name, false
	}
	if !isLabel(name) {
		return "", false // a node must not be able to claim a name such as api.example.com
	}
	return name, true
}

// isLabel reports whether a name is a single DNS label (RFC 1035, 2.3.1), where underscores are
// allowed.
func isLabel(name string) bool {
	const maxLength = 63
	return name != "" && len(name) <= maxLength && !strings.ContainsFunc(name, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '_'
	})
}

// valuesOf returns the values of the template's placeholders for a task, the same as on its node.
func valuesOf(v *store.View, t *store.Task) placeholder.Values {
	var out placeholder.Values
	out.Service.ID = t.ServiceID
	if s := v.Service(t.ServiceID); s != nil {
		out.Service.Name, out.Service.Labels = s.Spec.Name, s.Active().Labels
	}
	out.Node.ID = t.NodeID
	if n := v.Node(t.NodeID); n != nil {
		out.Node.Hostname, out.Node.Platform = n.Hostname(), n.Description.Platform
	}
	out.Task.ID, out.Task.Name, out.Task.Slot = t.ID, containerName(v, t), t.NodeID
	if t.Slot != 0 {
		out.Task.Slot = strconv.Itoa(t.Slot)
	}
	return out
}
