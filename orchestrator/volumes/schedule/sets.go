package schedule

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/placeholder"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Set is the volumes of one task, which are backed up at the same moment.
type Set struct {
	// Service is a name, or "" for a volume without a service.
	Service, NodeID string
	// Copies are sorted by name.
	Copies []*store.Volume
	// Task should run with the volumes. It is nil if none should, and a running one if there is a choice.
	Task   *store.Task
	asleep bool
}

// Names returns the names of the volumes, sorted.
func (s Set) Names() (names []string) {
	for _, c := range s.Copies {
		names = append(names, c.Name)
	}
	return names
}

// Starting reports whether a task should run with the volumes, but is not healthy yet.
func (s Set) Starting() bool {
	return !s.asleep && s.Task != nil && !tasklife.Serves(s.Task)
}

// SetsOf returns the sets of a service. They include the volumes of slots that have no task, and those on nodes that are down or removed.
func SetsOf(v *store.View, s *store.Service) (out []Set) {
	sets := map[string]Set{}
	add := func(nodeID string, names []string, t *store.Task) {
		set := Set{Service: s.Spec.Name, NodeID: nodeID, Copies: usable(v, nodeID, names), Task: t, asleep: s.Asleep()}
		key := strings.Join(set.Names(), " ") + " " + nodeID
		if old := sets[key]; len(set.Copies) > 0 && (old.Task == nil || old.Starting() && t != nil) {
			sets[key] = set
		}
	}
	slots, served, pending := 1, map[int]bool{}, map[int]*store.Task{}
	for _, t := range v.TasksOfService(s.ID) {
		slots = max(slots, t.Slot)
		switch spec := v.Spec(s.ID, t.SpecVersion); {
		case spec == nil || t.Hook() || tasklife.In(t, tasklife.Standby):
		case t.NodeID == "" && tasklife.Wanted(t):
			pending[t.Slot] = t
		case volumes.Finite(s) && tasklife.Ended(t):
			if len(volumes.OwnedBy(s, &spec.Template)) == 0 {
				add(t.NodeID, expand(covered(s, &spec.Template), s, t.Slot, v.Node(t.NodeID)), nil)
			}
		case tasklife.Wanted(t) || tasklife.In(t, tasklife.Stranded|tasklife.GivenUp):
			add(t.NodeID, expand(covered(s, &spec.Template), s, t.Slot, v.Node(t.NodeID)), t)
			served[t.Slot] = served[t.Slot] || tasklife.Started(t)
		}
	}
	template := &s.Active().TaskTemplate
	owned := volumes.OwnedBy(s, template)
	for slots < maxSlots && homeOf(v, s, expand(perSlot(owned), s, slots+1, nil)) != "" {
		slots++ // the service was scaled down
	}
	for slot := 1; slot <= slots; slot++ {
		if served[slot] {
			continue
		}
		home := homeOf(v, s, expand(owned, s, slot, nil))
		if !placement.Usable(v.Node(home)) { // the task will not start there soon
			delete(pending, slot)
		}
		add(home, expand(covered(s, template), s, slot, v.Node(home)), pending[slot])
	}
	for _, key := range slices.Sorted(maps.Keys(sets)) {
		out = append(out, sets[key])
	}
	return out
}

// maxSlots ends the search for former slots, because a template may give all of them the same name.
const maxSlots = 1000

func perSlot(mounts []mount.Mount) []mount.Mount {
	return slices.DeleteFunc(slices.Clone(mounts), func(m mount.Mount) bool { return !volumes.PerSlot(m) })
}

// homeOf returns the ID of the node on which a service owns one of these volumes, or "" if there is none.
func homeOf(v *store.View, s *store.Service, names []string) string {
	for _, name := range names {
		for _, c := range v.VolumesNamed(name) {
			if slices.Contains(c.Services, s.Spec.Name) {
				return c.NodeID
			}
		}
	}
	return ""
}

// usable returns the valid copies with these names on a node's own disk.
func usable(v *store.View, nodeID string, names []string) (copies []*store.Volume) {
	for _, name := range names {
		if c := v.Volume(name, nodeID); c != nil && !c.Stale && !c.Released && !c.Remote {
			copies = append(copies, c)
		}
	}
	return copies
}

// expand returns the sorted names of the volumes that a task in a slot mounts on a node. n may be nil.
func expand(mounts []mount.Mount, s *store.Service, slot int, n *store.Node) (names []string) {
	var values placeholder.Values
	values.Service.ID, values.Service.Name, values.Service.Labels, values.Task.Slot = s.ID, s.Spec.Name, s.Spec.Labels, strconv.Itoa(slot)
	if n != nil {
		values.Node.ID, values.Node.Hostname, values.Node.Platform = n.ID, n.Hostname(), n.Description.Platform
	}
	if slot == 0 {
		values.Task.Slot = values.Node.ID
	}
	for _, m := range mounts {
		if name, err := placeholder.Expand(m.Source, values); err == nil { // a node rejects the task otherwise
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// SetWith returns the set in which a copy is backed up on request. Of several services that write to it, it prefers one with a schedule.
func SetWith(v *store.View, c *store.Volume) Set {
	var found []Set
	names := slices.Clone(c.Services)
	for t := range v.EachTaskOnNode(c.NodeID) {
		if s := v.Service(t.ServiceID); s != nil {
			names = append(names, s.Spec.Name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if s := v.ServiceByName(name); s != nil && len(covered(s, &s.Active().TaskTemplate)) > 0 {
			found = append(found, slices.DeleteFunc(SetsOf(v, s), func(set Set) bool { return !slices.Contains(set.Copies, c) })...)
		}
	}
	if len(found) == 0 {
		return Set{Service: cmp.Or(c.Services...), NodeID: c.NodeID, Copies: []*store.Volume{c}}
	}
	return found[max(slices.IndexFunc(found, func(set Set) bool { return Scheduled(v, v.ServiceByName(set.Service)) }), 0)]
}

// RepositoryOf returns the repository for a service's backups of a copy. It may not be stored yet. A volume that follows its slot has
// one on whichever node it is, and takes over that of a removed service. Any other volume has one for each hostname.
func RepositoryOf(v *store.View, service string, c *store.Volume) store.Repository {
	want := store.Repository{Volume: c.Name, Service: service}
	if !slices.Contains(c.Services, service) {
		want.Hostname = cmp.Or(c.Hostname, c.NodeID)
		if n := v.Node(c.NodeID); n != nil && n.HostnameTaken() { // a node must not get at the backups of another by claiming its name
			want.Hostname = c.NodeID
		}
	}
	want.Path = pathOf(want)
	if r := v.Repository(want.Path); r != nil && r.Service == service {
		return *r
	}
	for _, r := range v.RepositoriesOf(c.Name) {
		switch {
		case r.Hostname != want.Hostname:
		case r.Service == service:
			return *r
		case r.Newest.Lineage == c.Lineage() && v.ServiceByName(r.Service) == nil:
			want = *r
			want.Service = cmp.Or(service, r.Service)
		}
	}
	for want.CreatedAt.IsZero() && v.Repository(want.Path) != nil { // a service that once had this name has kept the path
		want.Path += "+"
	}
	return want
}

var notInPath = regexp.MustCompile(`[^A-Za-z0-9_.-]`)

// pathOf returns a folder name of the form VOLUME+SERVICE@HOSTNAME.
func pathOf(r store.Repository) string {
	const maxLength = 160
	join := func(clean func(string) string) string {
		return strings.TrimSuffix(strings.TrimSuffix(clean(r.Volume)+"+"+clean(r.Service), "+")+"@"+clean(r.Hostname), "@")
	}
	path := join(func(s string) string { return notInPath.ReplaceAllString(s, "_") })
	if len(path) <= maxLength && !notInPath.MatchString(r.Volume+r.Service+r.Hostname) {
		return path
	}
	sum := sha256.Sum256([]byte(join(strconv.Quote)))
	return fmt.Sprintf("%.*s+%x", maxLength, path, sum[:12])
}
