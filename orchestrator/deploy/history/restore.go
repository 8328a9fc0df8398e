package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// Target returns the deploy with a number. For zero, it returns the last deploy before the newest one that was rolled out.
func Target(v *store.View, stack string, number uint64) (*store.Deploy, error) {
	entries := Entries(v, stack)
	for _, d := range slices.Backward(entries) {
		if d.Number == number || number == 0 && d != last(entries) && !d.Incomplete && !d.Unfinished {
			return d, checkMigrations(v, d)
		}
	}
	missing := "earlier deploy that was rolled out"
	if number != 0 {
		missing = fmt.Sprint("deploy ", number)
	}
	return nil, errdefs.ErrNotFound.WithMessage(fmt.Sprintf(`stack %s has no %s: see "meshctl stack history"`, stack, missing))
}

// Unfinished reports whether a deploy is no target for rollbacks. One that the next deploy replaces before it has a result is a target,
// unless a service still waits for its turn or has failed by then.
func Unfinished(v *store.View, d *store.Deploy) bool {
	if d.Result == store.RolledOut || d.Result == store.Failed || d != last(v.DeploysOf(d.Stack)) {
		return d.Unfinished
	}
	for name, digest := range d.Services {
		s := v.ServiceByName(name)
		if s == nil {
			continue
		}
		kept, changed := digestOf(s.Spec) == digest, slices.Contains(d.Changed, name)
		held := s.Hold != nil && s.UpdateStatus != nil && s.UpdateStatus.CompletedAt == nil
		crashed := d.Result == store.Pending && slices.ContainsFunc(v.TasksOfService(s.ID), func(t *store.Task) bool {
			return t.SpecVersion == s.SpecVersion && tasklife.Failed(t) && !t.Began().Before(d.CreatedAt)
		})
		if kept && (held || changed && (services.Paused(s) || crashed)) || !kept && changed && s.Why().RolledBack {
			return true
		}
	}
	return false
}

// Restore makes the services, secrets and configs of a stack what they were after a deploy. It needs several transactions, so the
// caller should use a draft.
func (b Book) Restore(ctx context.Context, to *store.Deploy, admit deploy.Admit) error {
	if err := b.restoreFiles(ctx, to); err != nil {
		return err
	}
	err := store.Transact(ctx, b.Store, b.Proposer, func(tx *store.Tx) error {
		for _, s := range Services(tx.View, to.Stack) {
			if to.Services[s.Spec.Name] == "" {
				tx.Remove(s)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	// A service that is refused gets another turn, because a later one may release its port or host name.
	for names := slices.Sorted(maps.Keys(to.Services)); len(names) > 0; {
		var refused []string
		var errs []error
		for _, name := range names {
			err := store.Transact(ctx, b.Store, b.Proposer, func(tx *store.Tx) error { return restoreService(tx, to, name, admit) })
			if err != nil {
				refused, errs = append(refused, name), append(errs, fmt.Errorf("service %s: %w", name, err))
			}
		}
		if len(refused) == len(names) {
			return errs[0]
		}
		names = refused
	}
	return store.Transact(ctx, b.Store, b.Proposer, func(tx *store.Tx) error { renames.Restored(tx, Services(tx.View, to.Stack)); return nil })
}

func restoreService(tx *store.Tx, to *store.Deploy, name string, admit deploy.Admit) error {
	r, old := tx.Revision(to.Services[name]), tx.ServiceByName(name)
	if r == nil {
		return errors.New("its spec has just left the history")
	}
	ch := deploy.Change{Spec: keepExternalFiles(tx.View, to, r.Spec), Restore: true, Auth: r.RegistryAuth}
	template := &ch.Spec.TaskTemplate
	template.Networks = slices.Clone(template.Networks)
	for i, a := range template.Networks {
		if name, found := to.Networks[a.Target]; found && tx.Network(a.Target) == nil { // it may have been created again
			template.Networks[i].Target = name
		}
	}
	if old == nil || old.Stack() != to.Stack { // Create refuses a name that another stack has taken
		return ch.Create(tx, store.NewID(), admit, time.Now().UTC())
	}
	template.ContainerSpec = keepAdopted(template.ContainerSpec, &old.Spec)
	if digestOf(old.Spec) == digestOf(ch.Spec) && !services.Paused(old) {
		return nil
	}
	template.ForceUpdate = old.Spec.TaskTemplate.ForceUpdate
	if current := tx.Spec(old.ID, old.SpecVersion); current != nil && current.RegistryAuth != "" && registries.Same(current.Template, *template) {
		ch.Auth = current.RegistryAuth // the earlier credentials may have expired
	}
	return ch.Update(tx, old, admit, time.Now().UTC())
}

// keptVolume matches the names that "meshctl compose" gives anonymous volumes, and those that it takes over from a stack.
var keptVolume = regexp.MustCompile(`\..*[0-9a-f]{8}-\{\{.Task.Slot}}$|\.\{\{.Task.Slot}}\.at\.`)

// keepAdopted gives a version from before Compose's rules the volumes that now have the data of its anonymous ones, and their host name.
func keepAdopted(earlier *swarm.ContainerSpec, now *swarm.ServiceSpec) *swarm.ContainerSpec {
	has := now.TaskTemplate.ContainerSpec
	if earlier == nil || has == nil || label.InProject(earlier) {
		return earlier
	}
	c := *earlier
	for _, m := range has.Mounts {
		there := func(o mount.Mount) bool { return o.Target == m.Target }
		if i := slices.IndexFunc(c.Mounts, there); keptVolume.MatchString(m.Source) && (i < 0 || c.Mounts[i].Type == m.Type && c.Mounts[i].Source == "") {
			c.Mounts, c.Hostname = append(slices.DeleteFunc(slices.Clone(c.Mounts), there), m), cmp.Or(c.Hostname, has.Hostname)
		}
	}
	return &c
}
