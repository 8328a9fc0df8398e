package volumes

import (
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// Only a node sees that a task has written to a volume of its image or to a bind mount. It then reports a kept volume, and the service
// becomes its owner. From then on, WithKept adds that volume to the mounts of the service, so all rules for named volumes apply.

// anchorTarget is where tasks have the volume that stands for their bind mounts.
const anchorTarget = label.OwnTargets + kept.Binds

// WithKept returns a template of a service with the mounts of its kept volumes. s may be nil.
func WithKept(s *store.Service, template *swarm.TaskSpec) *swarm.TaskSpec {
	return withKept(s, template, true)
}

func withKept(s *store.Service, template *swarm.TaskSpec, perSlot bool) *swarm.TaskSpec {
	if s == nil || len(s.Data.Kept) == 0 || template.ContainerSpec == nil {
		return template
	}
	out, c := *template, *template.ContainerSpec
	for _, key := range s.Data.Kept {
		v, target := kept.Volume{Service: s.Spec.Name, Slot: kept.Slot, Key: key}, kept.TargetOf(key)
		if key == kept.Binds {
			if !slices.ContainsFunc(c.Mounts, kept.MayBindData) {
				continue
			}
			v, target = anchorOf(s.Spec.Name, kept.Slot, c.Mounts), anchorTarget
		}
		if perSlot || v.Slot == "" {
			c.Mounts = kept.Mount(c.Mounts, v.Name(), target, KeptLabels(s.Spec.Labels))
		}
	}
	out.ContainerSpec = &c
	return &out
}

// KeptLabels returns the labels of the kept volumes of a service with these labels.
func KeptLabels(service map[string]string) map[string]string {
	if stack := service[store.StackLabel]; stack != "" {
		return map[string]string{store.StackLabel: stack}
	}
	return map[string]string{}
}

// anchorOf returns the volume that stands for the bind mounts of a slot. Replicas with the same paths have the same one.
func anchorOf(service, slot string, mounts []mount.Mount) kept.Volume {
	if !slices.ContainsFunc(mounts, func(m mount.Mount) bool { return kept.MayBindData(m) && PerSlot(m) }) {
		slot = ""
	}
	return kept.Volume{Service: service, Slot: slot, Key: kept.Binds}
}

// SpecWithKept is WithKept for a whole spec of a service.
func SpecWithKept(s *store.Service, spec *swarm.ServiceSpec) *swarm.ServiceSpec {
	if len(s.Data.Kept) == 0 {
		return spec
	}
	out := *spec
	out.TaskTemplate = *WithKept(s, &spec.TaskTemplate)
	return &out
}

// TemplateOf is WithKept for the version of a task. It returns nil if that is gone. A hook has no slot, and so none of its volumes.
func TemplateOf(v *store.View, t *store.Task) *swarm.TaskSpec {
	spec := v.Spec(t.ServiceID, t.SpecVersion)
	if spec == nil {
		return nil
	}
	return withKept(v.Service(t.ServiceID), &spec.Template, !t.Hook())
}

// WatchOf returns which data the node of a task has to look for.
func WatchOf(v *store.View, t *store.Task) (w protocol.DataWatch) {
	s, template := v.Service(t.ServiceID), TemplateOf(v, t)
	if s == nil || template == nil || template.ContainerSpec == nil || !s.Data.Guarded || t.Hook() || Finite(s) {
		return w
	}
	c := template.ContainerSpec
	anchor, alone := anchorOf(s.Spec.Name, slotText(t), c.Mounts), single(s.Active().Mode)
	w.Volumes, w.Locks = true, alone && len(Writable(template)) > 0 && s.Spec.Labels[label.Volume] != Shared
	// A project has its own anchors and directories, with which its paths were found.
	if !global(s) && (alone || anchor.Slot != "") && slices.ContainsFunc(c.Mounts, kept.MayBindData) && !label.InProject(c) && Pins(v, s) {
		w.Anchor = anchor.Name()
	}
	return w
}

func slotText(t *store.Task) string {
	if t.Slot == 0 {
		return t.NodeID
	}
	return strconv.Itoa(t.Slot)
}

// keep makes the service of a task the owner of the kept volumes that its node has reported. A task that was replaced meanwhile does not
// take a volume from its successor.
func (r recorder) keep(t *store.Task, volumes protocol.VolumeIDs) {
	s, watch := r.tx.Service(t.ServiceID), WatchOf(r.tx.View, t)
	if s == nil {
		r.keepForRemoved(t, volumes)
	}
	if !watch.Volumes {
		return
	}
	for name := range volumes {
		v, valid := kept.Parse(name)
		if !valid || name != watch.Anchor && (v.Service != s.Spec.Name || v.Slot != slotText(t) || v.Key == kept.Binds) {
			continue
		}
		here, owned := r.tx.Volume(name, t.NodeID), ownedBy(r.tx.View, s, name)
		givenUp := here != nil && (here.Released || here.Abandoned) && !tasklife.Wanted(t)
		if givenUp || owned != nil && (owned == here || requiresHome(r.tx.View, s) || !tasklife.Wanted(t)) {
			continue
		}
		if keys := slices.Concat(s.Data.Kept, r.keys[s.ID]); !slices.Contains(keys, v.Key) {
			if len(keys) >= protocol.MaxKept {
				continue
			}
			r.keys[s.ID] = append(r.keys[s.ID], v.Key)
		}
		r.own(s.Spec.Name, []string{name}, t.NodeID, volumes)
	}
}

// keepForRemoved is keep for a task that has written its first data while its service was being removed. That may be deployed again.
func (r recorder) keepForRemoved(t *store.Task, volumes protocol.VolumeIDs) {
	for name := range volumes {
		v, valid := kept.Parse(name)
		s := r.tx.ServiceByName(v.Service)
		owned := slices.ContainsFunc(r.tx.VolumesNamed(name), func(c *store.Volume) bool { return len(c.Services) > 0 || c.Released })
		if valid && !owned && !t.Attached() && (s == nil || s.CreatedAt.After(t.CreatedAt)) {
			r.own(v.Service, []string{name}, t.NodeID, volumes)
		}
	}
}

// keysOf returns the sorted keys of the kept volumes that a service owns.
func keysOf(v *store.View, service string) (keys []string) {
	for _, c := range v.VolumesOf(service) {
		if k, is := kept.Parse(c.Name); is && k.Service == service {
			keys = append(keys, k.Key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// DataOf returns store.Service.Data for a service that is about to be stored.
func DataOf(v *store.View, s *store.Service) store.ServiceData {
	next := *s
	next.Data.Guarded, next.Data.Kept = true, keysOf(v, s.Spec.Name)
	next.Data.Separate = !single(s.Spec.Mode) && (!Pins(v, s) || len(SplitVolumes(v, &next)) > 0)
	return next.Data
}

// loose reports whether a service has several replicas, and no other lasting data than the kept volumes of its slots. They fail over
// without these, since the files of most such services are caches or copies.
func loose(s *store.Service) bool {
	if len(s.Data.Kept) == 0 || single(s.Active().Mode) {
		return false
	}
	return global(s) || !HasAny(&s.Active().TaskTemplate) && !slices.Contains(s.Data.Kept, kept.Binds)
}

// Disposable reports whether a copy is a kept volume without which its service goes on.
func Disposable(v *store.View, c *store.Volume) bool {
	_, is := kept.Parse(c.Name)
	return is && !irreplaceable(v, c)
}

// KeptSlot returns the slot in which the only replica of a service finds its kept volumes, or zero if it has none.
func KeptSlot(v *store.View, s *store.Service) (first int) {
	for _, c := range v.VolumesOf(s.Spec.Name) {
		k, is := kept.Parse(c.Name)
		if slot, _ := strconv.Atoi(k.Slot); is && slot > 0 && (first == 0 || slot < first) {
			first = slot
		}
	}
	return first
}
