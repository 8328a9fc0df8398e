package pinning

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes/unmounted"
)

// mountsTimeout keeps a busy engine from delaying a deploy.
const mountsTimeout = 500 * time.Millisecond

// maxDeclared limits Pinner.declared.
const maxDeclared = 1000

// MountWarnings returns warnings about mounts that miss the volumes of a service's image. If this manager lacks the image, only the status
// of the tasks tells.
func (p *Pinner) MountWarnings(ctx context.Context, c member.Control, s *swarm.ServiceSpec) (out []string) {
	if label.InProject(s.TaskTemplate.ContainerSpec) { // it keeps all volumes
		return nil
	}
	var warned, checked bool // by the nodes
	c.Store().View(func(v *store.View) {
		stored := v.ServiceByName(s.Name)
		if stored == nil {
			return
		}
		for _, t := range v.TasksOfService(stored.ID) {
			if t.Status.State == swarm.TaskStateRunning {
				warned = warned || t.Why().Has(reasons.Unmounted)
				checked = checked || t.SpecVersion == stored.SpecVersion
			}
		}
	})
	if warned {
		out = append(out, "service "+s.Name+`: new tasks do not get the data that the present ones have in their image's VOLUME; "meshctl doctor" says how to rescue it`)
	}
	spec := s.TaskTemplate.ContainerSpec
	if checked || spec == nil || !slices.ContainsFunc(spec.Mounts, unmounted.KeepsData) {
		return out
	}
	if text := unmounted.Warning(p.volumesOf(ctx, spec.Image), spec.Mounts); text != "" {
		out = append(out, "service "+s.Name+": "+protocol.Printable(text))
	}
	return out
}

// volumesOf returns the volumes of an image, or nil if they are unknown. Usually the lookup of its tag has read them already.
func (p *Pinner) volumesOf(ctx context.Context, ref string) map[string]struct{} {
	p.mu.Lock()
	declared, known := p.declared[sources.Parse(ref).Digest]
	p.mu.Unlock()
	if known {
		return declared
	}
	ctx, cancel := context.WithTimeout(ctx, mountsTimeout)
	defer cancel()
	if own, err := p.inspect(ctx, ref); err == nil {
		return own.volumes()
	}
	return nil
}

// noteVolumes remembers the volumes of an image.
func (p *Pinner) noteVolumes(own *ownImage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.declared == nil || len(p.declared) > maxDeclared {
		p.declared = map[string]map[string]struct{}{}
	}
	for _, ref := range append([]string{own.ID}, own.RepoDigests...) {
		p.declared[ref[strings.Index(ref, "@")+1:]] = own.volumes()
	}
}

func (i *ownImage) volumes() map[string]struct{} {
	var config struct{ Volumes map[string]struct{} }
	_ = json.Unmarshal(i.Config, &config) // the config is optional
	return config.Volumes
}
