package containerspec

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/placeholder"
)

// ValuesOf returns the values for the templates of a task.
func ValuesOf(t agent.Task) placeholder.Values {
	var v placeholder.Values
	v.Service.ID, v.Service.Name, v.Service.Labels = t.Task.ServiceID, t.ServiceName, t.Service.Labels
	v.Node.ID, v.Node.Hostname, v.Node.Platform = t.Task.NodeID, t.Node.Hostname, t.Node.Platform
	v.Task.ID, v.Task.Name, v.Task.Slot = t.Task.ID, agent.Name(t.Task, t.ServiceName), agent.Slot(t.Task)
	return v
}

// Expand returns the task's container spec with expanded templates. The API rejects text with
// line breaks where it is written to a line of a file, but older specs or the result of a
// template may contain it.
func Expand(t agent.Task) (swarm.ContainerSpec, error) {
	s, err := placeholder.NewExpander(ValuesOf(t), placeholder.MaxSpec, nil).ExpandSpec(*t.Task.Spec.ContainerSpec)
	if err == nil && strings.ContainsFunc(s.Hostname, unicode.IsControl) { // the engine writes it to /etc/hosts
		err = fmt.Errorf("host name %q has a line break or another control character", s.Hostname)
	}
	if d := s.DNSConfig; d != nil {
		clean := *d
		clean.Search, clean.Options = words(d.Search), words(d.Options)
		s.DNSConfig = &clean
	}
	return s, err
}

// words splits texts at spaces and control characters, so that each result is a single word in
// resolv.conf(5).
func words(texts []string) []string {
	var out []string
	for _, text := range texts {
		out = append(out, strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })...)
	}
	return out
}
