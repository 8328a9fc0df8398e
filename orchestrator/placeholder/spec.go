package placeholder

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
)

// ExpandSpec returns a copy of the spec in which the templates in the environment, the hostname
// and the mounts are expanded, as in Swarm.
func (e *Expander) ExpandSpec(s swarm.ContainerSpec) (swarm.ContainerSpec, error) {
	if err := e.expandAll(&s.Hostname); err != nil {
		return s, err
	}
	s.Env = slices.Clone(s.Env)
	for i := range s.Env {
		name, _, _ := strings.Cut(s.Env[i], "=")
		if err := e.expandPrivate(name, &s.Env[i]); err != nil {
			return s, err
		}
	}
	s.Mounts = slices.Clone(s.Mounts)
	for i := range s.Mounts {
		if err := e.expandMount(&s.Mounts[i]); err != nil {
			return s, err
		}
	}
	return s, nil
}

// expandAll expands texts in place.
func (e *Expander) expandAll(texts ...*string) error {
	for _, t := range texts {
		out, err := e.expandQuoted(*t)
		if err != nil {
			return err
		}
		*t = out
	}
	return nil
}

func (e *Expander) expandMount(m *mount.Mount) error {
	if err := e.expandAll(&m.Source, &m.Target); err != nil {
		return err
	}
	if m.VolumeOptions == nil {
		return nil
	}
	v := *m.VolumeOptions
	m.VolumeOptions = &v
	var err error
	if v.Labels, err = e.expandMap(v.Labels); err != nil {
		return err
	}
	if v.DriverConfig != nil {
		d := *v.DriverConfig
		v.DriverConfig = &d
		d.Options, err = e.expandMap(d.Options)
	}
	return err
}

func (e *Expander) expandMap(in map[string]string) (map[string]string, error) {
	if len(in) == 0 {
		return in, nil
	}
	out := make(map[string]string, len(in))
	for k, v := range in {
		if err := e.expandPrivate(k, &v); err != nil {
			return nil, err
		}
		out[k] = v
	}
	return out, nil
}
