package volumes

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placeholder"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// OptionsAdvice says how to apply new options. The engine uses them only when it creates a volume, and meshd never removes one.
const OptionsAdvice = "give the volume a new name, or remove it from the nodes once its data is safe"

// Checksum identifies a driver with its options. It is too short to reveal a password among them.
func Checksum(driver string, options map[string]string) uint32 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", placement.ManagedName(cmp.Or(driver, "local")), options))
	return binary.BigEndian.Uint32(sum[:])
}

func checksumOf(m mount.Mount) uint32 { return Checksum(driverOf(m).Name, driverOf(m).Options) }

// IgnoredOptions describes the volumes of a service that nodes have with another driver or other options than it asks for.
func IgnoredOptions(v *store.View, s *store.Service, slots int) (out []string) {
	for _, m := range namedVolumes(&s.Spec) {
		if reason, _ := compareOptions(v, s, m, slots); reason != "" {
			out = append(out, reason)
		}
	}
	return out
}

// CheckOptions returns an error if a spec asks for new driver options of a volume that a node has with others. old may be nil.
func CheckOptions(v *store.View, spec *swarm.ServiceSpec, old *store.Service, slots int) error {
	next := *cmp.Or(old, &store.Service{})
	stored := slices.Concat(namedVolumes(&next.Spec), namedVolumes(next.PreviousSpec))
	next.Spec = *spec
	for _, m := range namedVolumes(spec) {
		if slices.ContainsFunc(stored, func(had mount.Mount) bool { return had.Source == m.Source && checksumOf(had) == checksumOf(m) }) {
			continue
		}
		if reason, _ := compareOptions(v, &next, m, slots); reason != "" {
			return errdefs.ErrInvalidArgument.WithMessage(reason + ": " + OptionsAdvice)
		}
	}
	return nil
}

// optionWarnings is like IgnoredOptions. If the nodes' reports do not tell, it warns of options that the last update has changed.
func optionWarnings(v *store.View, s *store.Service, slots int) (out []string) {
	previous := namedVolumes(s.PreviousSpec)
	for _, m := range namedVolumes(&s.Spec) {
		reason, known := compareOptions(v, s, m, slots)
		changed := func(old mount.Mount) bool {
			return old.Source == m.Source && old.Target == m.Target && checksumOf(old) != checksumOf(m)
		}
		if !known && slices.ContainsFunc(previous, changed) {
			reason = fmt.Sprintf("the changed driver options of volume %s have no effect on nodes where it already exists", m.Source)
		}
		if reason != "" {
			out = append(out, reason+": "+OptionsAdvice)
		}
	}
	return out
}

// namedVolumes returns the volumes that outlive a task. s may be nil.
func namedVolumes(s *swarm.ServiceSpec) []mount.Mount {
	if s == nil || s.TaskTemplate.ContainerSpec == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.TaskTemplate.ContainerSpec.Mounts), func(m mount.Mount) bool {
		return m.Type != mount.TypeVolume || m.Source == "" || mentions(m, ".Task.ID", ".Task.Name")
	})
}

// compareOptions compares a mount with the copies of its volume, for the first slots and on nodes that the service may use. reason is
// "" if none differs. known is false if there was nothing to compare.
func compareOptions(v *store.View, s *store.Service, m mount.Mount, slots int) (reason string, known bool) {
	const checked, named = 10, 5
	// A mount without options accepts any volume, and only nodes can expand all templates.
	if d := driverOf(m); len(d.Options) == 0 || strings.Contains(fmt.Sprint(d.Options), "{{") {
		return "", false
	}
	rules, _ := placement.RulesOf(&s.Spec.TaskTemplate) // the API has checked them
	if !PerSlot(m) {
		slots = 1
	}
	var values placeholder.Values
	values.Service.ID, values.Service.Name, values.Service.Labels = s.ID, s.Spec.Name, s.Spec.Labels
	want := checksumOf(m)
	for slot := range min(slots, checked) {
		values.Task.Slot = strconv.Itoa(slot + 1)
		name, _ := placeholder.Expand(m.Source, values) // a node rejects the task if this fails
		var hosts []string
		for _, c := range v.VolumesNamed(name) {
			if n := v.Node(c.NodeID); c.Options != 0 && n != nil && rules.Allow(n) {
				if known = true; c.Options != want {
					hosts = append(hosts, c.Hostname)
				}
			}
		}
		if slices.Sort(hosts); len(hosts) > named {
			hosts = append(hosts[:named], fmt.Sprintf("and %d more", len(hosts)-named))
		}
		if len(hosts) > 0 {
			return fmt.Sprintf("the driver options of volume %s have no effect on %s, where it already exists with others", name, strings.Join(hosts, ", ")), true
		}
	}
	return "", known
}
