package owner

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// maxName keeps a name from being shortened when its former data is kept.
	maxName = 200
	// maxOwned limits the names of volumes that one stack holds.
	maxOwned = 500
)

var plainOptions = volumes.Checksum("", nil)

func denied(format string, args ...any) error {
	return errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf(format, args...))
}

// candidates returns the stacks with which a name begins: a and a_b for a_b_c.
func candidates(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i, c := range name {
			if c == '_' && !yield(name[:i]) {
				return
			}
		}
	}
}

func ownersFor(v *store.View, name string) *store.VolumeOwners {
	prefix, _, _ := strings.Cut(name, "_")
	return cmp.Or(v.VolumeOwners(prefix), &store.VolumeOwners{Prefix: prefix})
}

// OfVolume returns the stack of a volume, of its kept copies and of its backups, or "" if there is none. That is the stack that has claimed
// the name, or else the only one that has it as a prefix and uses it as its own. A volume with driver options has none, since it may
// lead anywhere.
func OfVolume(v *store.View, name string) (stack string) {
	v, name = v.Whole(), original(name)
	if slices.ContainsFunc(v.VolumesNamed(name), func(c *store.Volume) bool { return c.Remote || c.Options != 0 && c.Options != plainOptions }) {
		return ""
	}
	for pattern, claimant := range ownersFor(v, name).Volumes {
		if covers(pattern, name) {
			return claimant
		}
	}
	for candidate := range candidates(name) {
		for _, s := range v.ServicesOf(candidate) {
			for pattern, m := range mounted(s) {
				switch {
				case !overlap(pattern, name) || !declares(candidate, m):
				case stack != "" && stack != candidate, strings.Contains(pattern, "*"):
					return ""
				default:
					stack = candidate
				}
			}
		}
	}
	return stack
}

// declares reports whether a mount is that of a plain volume which the stack creates or writes to.
func declares(stack string, m mount.Mount) bool {
	o := cmp.Or(m.VolumeOptions, &mount.VolumeOptions{})
	return volumes.LocalDriver(m) && (o.DriverConfig == nil || len(o.DriverConfig.Options) == 0) && (!m.ReadOnly || o.Labels[store.StackLabel] == stack)
}

// ofVolumes returns the stack that has all these volumes, or "".
func ofVolumes(v *store.View, names []string) (stack string) {
	for i, name := range names {
		if of := OfVolume(v, name); i == 0 {
			stack = of
		} else if of != stack {
			return ""
		}
	}
	return stack
}

// exists reports whether a stack has grants, services or users.
func exists(v *store.View, stack string) bool {
	return v.Stack(stack) != nil || len(v.ServicesOf(stack)) > 0 || HasUsers(v, stack)
}

// CheckPrefix returns an error unless a new name begins with that of its stack, and not with the longer name of another one.
func CheckPrefix(v *store.View, stack, name string) error {
	if stack == "" || !strings.HasPrefix(name, stack+"_") || len(name) > maxName {
		return denied("the name %.200q must begin with %s_ and have at most %d characters; only an admin can use others", name, stack, maxName)
	}
	for other := range candidates(name) {
		if len(other) > len(stack) && exists(v.Whole(), other) {
			return denied("the name %s is reserved for another stack: choose one that does not begin with %s_", name, other)
		}
	}
	return nil
}

// CheckName is CheckPrefix for a volume. It also returns an error if others have data under the name, or are going to.
func CheckName(v *store.View, stack, name string) error {
	v, name = v.Whole(), original(name)
	if err := CheckPrefix(v, stack, name); err != nil && (stack == "" || OfVolume(v, name) != stack) { // a later stack takes nothing away
		return err
	}
	for other, user := range namesInUse(v) {
		if user != stack && overlap(name, other) && OfVolume(v, other) != stack {
			return errTaken(stack, name)
		}
	}
	for other, claimant := range ownersFor(v, name).Volumes {
		if claimant != stack && overlap(name, other) {
			return errTaken(stack, name)
		}
	}
	return nil
}

// ForNewVolume returns the stack that may create a volume, among some or, without any, among all. Of all, a_b_c is not for a stack a
// that does not exist, which would keep the name from a later stack a_b.
func ForNewVolume(v *store.View, stacks []string, name string) (string, error) {
	v = v.Whole()
	err := denied(`the name of volume %.255s must begin with that of your stack and an underscore, and have no ".old-"`, name)
	if original(name) != name {
		return "", err
	}
	for stack := range candidates(name) {
		if slices.Contains(stacks, stack) || len(stacks) == 0 && (exists(v, stack) || strings.Count(name, "_") == 1) {
			if err = CheckName(v, stack, name); err == nil {
				return stack, nil
			}
		}
	}
	return "", err
}

func errTaken(stack, name string) error {
	return denied("volume %s does not belong to stack %s: choose another name, or ask an admin to deploy the stack with it once", name, stack)
}

// namesInUse returns the patterns of all volumes, backups and mounts. Those that are only mounted, by one stack, have its name.
func namesInUse(v *store.View) map[string]string {
	all := map[string]string{}
	for _, s := range v.Services() {
		for pattern := range mounted(s) {
			if other, found := all[pattern]; found && other != s.Stack() {
				all[pattern] = ""
			} else {
				all[pattern] = s.Stack()
			}
		}
	}
	for _, c := range v.Volumes() {
		all[original(c.Name)] = ""
	}
	for _, r := range v.Repositories() {
		all[original(r.Volume)] = ""
	}
	for _, op := range v.VolumeOps() {
		for _, name := range op.Volumes {
			all[original(name)] = ""
		}
	}
	return all
}

// Mounted returns the patterns of a service's volumes, for RecordVolumes. s may be nil.
func Mounted(s *store.Service) []string { return slices.Collect(maps.Keys(maps.Collect(mounted(s)))) }

// RecordVolumes records which of the volumes that a stack had, or wants, are its own or free. Call it once in a transaction.
// Others may be granted by name, so it refuses only a new pattern.
func RecordVolumes(tx *store.Tx, stack string, had, wants []string) error {
	next, added := *ownersFor(tx.View, stack), map[string]string{}
	for _, name := range slices.Concat(had, wants) {
		literal, known := !strings.ContainsAny(name, wildcards), slices.Contains(had, name)
		var err error
		switch {
		case next.Volumes[name] == stack:
			continue
		case strings.Contains(name, "*"):
			err = denied("only an admin can name a volume after a node's hostname or platform: use {{.Node.ID}}")
		case !literal || OfVolume(tx.View, name) != stack:
			err = CheckName(tx.View, stack, name)
		}
		if err == nil {
			added[name] = stack
		} else if !literal && !known {
			return err
		}
	}
	if len(added) == 0 {
		return nil
	}
	all := map[string]string{}
	maps.Copy(all, next.Volumes)
	full := func() bool {
		return len(added)+len(slices.DeleteFunc(slices.Collect(maps.Values(all)), func(s string) bool { return s != stack })) > maxOwned
	}
	if full() { // not sooner, since a node may have yet to report the volume of a removed service
		used := slices.Collect(maps.Keys(namesInUse(tx.View)))
		maps.DeleteFunc(all, func(pattern, claimant string) bool {
			return claimant == stack && !slices.ContainsFunc(used, func(name string) bool { return covers(pattern, name) })
		})
	}
	if full() {
		return denied("stack %s would have more than %d volumes: remove some", stack, maxOwned)
	}
	maps.Copy(all, added)
	next.Volumes = all
	tx.Save(&next)
	return nil
}

// CheckCollision returns an error if a service would get the volume that another stack has claimed, under a name that looks like its own.
// It also applies to admins. old may be nil.
func CheckCollision(v *store.View, spec *swarm.ServiceSpec, old *store.Service) error {
	next := &store.Service{Service: swarm.Service{Spec: *spec}}
	for name := range mounted(next) {
		for pattern, claimant := range ownersFor(v, name).Volumes {
			if claimant != next.Stack() && strings.HasPrefix(name, next.Stack()+"_") && overlap(pattern, name) && !slices.Contains(Mounted(old), name) {
				return denied("volume %s belongs to another stack, whose deployers can read and change it: choose another name", name)
			}
		}
	}
	return nil
}
