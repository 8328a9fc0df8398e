package spec

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/placeholder"
)

// expandTemplates returns a service's container with its templates expanded for a sample task.
func expandTemplates(s *swarm.ServiceSpec) (*swarm.ContainerSpec, error) {
	c, err := placeholder.NewExpander(sampleValues(s), placeholder.MaxSpec, nil).ExpandSpec(*s.TaskTemplate.ContainerSpec)
	switch {
	case errors.Is(err, placeholder.ErrTooLarge):
		return nil, fault.Invalid("ContainerSpec: %v", err)
	case err != nil:
		return nil, fault.Invalid("ContainerSpec: %v; if the text is meant for your program, write {{`{{`}} in place of each {{", err)
	}
	return &c, nil
}

// validateTexts checks that names, options and texts that become a line of a file do not contain control characters,
// such as line breaks. Environment variables, arguments and the values of labels may have several lines. c is the result
// of expandTemplates.
func validateTexts(s *swarm.ServiceSpec, c *swarm.ContainerSpec) violations {
	var t textChecker
	t.checkWords("Labels", keysOf(s.Labels)...)
	t.checkWords("ContainerSpec: Labels", keysOf(c.Labels)...)
	t.checkWords("ContainerSpec: Hostname", c.Hostname)
	t.checkWords("ContainerSpec: User", c.User)
	t.checkWords("ContainerSpec: Dir", c.Dir)
	t.checkWords("ContainerSpec: Groups", c.Groups...)
	t.checkWords("ContainerSpec: StopSignal", c.StopSignal)
	t.checkWords("ContainerSpec: Sysctls", keysOf(c.Sysctls)...)
	t.checkLines("ContainerSpec: Sysctls", slices.Sorted(maps.Values(c.Sysctls))...)
	t.checkLines("ContainerSpec: Hosts", c.Hosts...)
	if d := c.DNSConfig; d != nil {
		t.checkWords("ContainerSpec: DNSConfig.Search", d.Search...)
		t.checkWords("ContainerSpec: DNSConfig.Options", d.Options...)
	}
	for _, ref := range c.Secrets {
		t.checkWords("ContainerSpec: Secrets: File.Name", ref.File.Name)
	}
	for _, ref := range c.Configs {
		t.checkWords("ContainerSpec: Configs: File.Name", ref.File.Name)
	}
	for _, m := range c.Mounts {
		t.checkWords("ContainerSpec: Mounts", m.Source, m.Target)
		if o := m.VolumeOptions; o != nil {
			t.checkWords("ContainerSpec: Mounts: VolumeOptions", append(keysOf(o.Labels), o.Subpath)...)
			if d := o.DriverConfig; d != nil {
				t.checkDriver("ContainerSpec: Mounts: DriverConfig", &swarm.Driver{Name: d.Name, Options: d.Options})
			}
		}
		if o := m.TmpfsOptions; o != nil {
			t.checkWords("ContainerSpec: Mounts: TmpfsOptions", slices.Concat(o.Options...)...)
		}
	}
	for _, n := range s.TaskTemplate.Networks {
		t.checkWords("Networks: Aliases", n.Aliases...)
	}
	t.checkDriver("LogDriver", s.TaskTemplate.LogDriver)
	return t.violations
}

func (t *textChecker) checkDriver(field string, d *swarm.Driver) {
	if d != nil {
		t.checkWords(field, append(keysOf(d.Options), d.Name)...)
		for _, key := range keysOf(d.Options) {
			if strings.ContainsFunc(d.Options[key], breaksLine) { // the value may be a password
				t.add(cause{"control character in an option", field, key},
					fault.Invalid("%s: option %q has a line break or another control character", field, key))
			}
		}
	}
}

// sampleValues returns the template values for a sample task of a service. They have the maximum length.
func sampleValues(s *swarm.ServiceSpec) (v placeholder.Values) {
	const service, node, task = "0123456789abcdefghijservi", "0123456789abcdefghijknode", "0123456789abcdefghijktask" // the length of all IDs
	v.Service.ID, v.Service.Name, v.Service.Labels = service, s.Name, s.Labels
	v.Node.ID, v.Node.Hostname, v.Node.Platform = node, strings.Repeat("n", limits.NodeName), swarm.Platform{Architecture: "x86_64", OS: "linux"}
	v.Task.ID, v.Task.Slot = task, "1"
	if s.Mode.Global != nil || s.Mode.GlobalJob != nil {
		v.Task.Slot = node
	}
	v.Task.Name = s.Name + "." + v.Task.Slot + "." + task
	return v
}

// textChecker collects the violations in the texts that it checks.
type textChecker struct{ violations }

// checkWords checks texts that must not contain any control character.
func (t *textChecker) checkWords(field string, all ...string) { t.check(field, all, unicode.IsControl) }

// checkLines checks single lines, which may contain tabs.
func (t *textChecker) checkLines(field string, all ...string) { t.check(field, all, breaksLine) }

func breaksLine(r rune) bool { return r != '\t' && unicode.IsControl(r) }

func (t *textChecker) check(field string, all []string, forbidden func(rune) bool) {
	for _, text := range all {
		if strings.ContainsFunc(text, forbidden) {
			t.add(cause{"control character", field, text}, fault.Invalid("%s: %q has a line break or another control character", field, text))
		}
	}
}

func keysOf(m map[string]string) []string { return slices.Sorted(maps.Keys(m)) }
