package lookups

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/overlay/policy"
)

// Wrap returns a filter that gives f the table's grants, in place of those of its caller. Grants expire during its Set, which should
// be called about once a minute or more. Wrap may be called once.
func (t *Table) Wrap(f policy.Filter) policy.Filter {
	t.kernel.Lock()
	defer t.kernel.Unlock()
	t.filter, t.expired = f, time.Now()
	return granting{t}
}

// Confined reports whether a task must not reach the engine's resolver in its container, which resolves every name.
func (t *Table) Confined(task string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.tasks[task] != nil && t.tasks[task].confined()
}

// OnConfine sets the callback for later changes of Confined. Its error fails the filter's Set, and the next one calls it again.
func (t *Table) OnConfine(apply func(task string) error) {
	t.kernel.Lock()
	defer t.kernel.Unlock()
	t.onConfine = apply
}

// granting is the filter that Wrap returns. Its lock keeps a grant by old rules from following new ones into the kernel.
type granting struct{ *Table }

func (t granting) Set(s policy.State, _ []policy.Grant) error {
	t.kernel.Lock()
	defer t.kernel.Unlock()
	select {
	case <-t.ready:
		t.expire(time.Now()) // by the old state, whose connections the filter knows
	default:
		defer close(t.ready)
	}
	t.setState(s)
	return t.apply()
}

// apply brings the kernel and the files up to date. The caller holds t.kernel.
func (t *Table) apply() error {
	errs := []error{t.setFilter()}
	for _, k := range t.tasks {
		if k.closed() {
			t.saveOrWarn(k)
		}
		errs = append(errs, t.confine(k))
	}
	err := errors.Join(errs...)
	t.behind = t.behind && err != nil
	return err
}

// setState gives each task its workload. The caller holds t.kernel.
func (t *Table) setState(s policy.State) {
	var search []string
	if len(s.Workloads) > 0 {
		search = t.cfg.Search()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.state, t.search = s, search
	for _, k := range t.tasks {
		k.Workload = nil
	}
	for _, w := range s.Workloads {
		for _, id := range localTasks(w) {
			t.task(id).Workload = w
		}
	}
	t.forgetEnded()
	t.indexClients()
}

// setFilter gives the filter the state and all grants. The caller holds t.kernel.
func (t *Table) setFilter() error {
	want := map[policy.Grant]bool{}
	t.mu.Lock()
	for _, k := range t.tasks {
		if !k.hasNameRules() {
			continue
		}
		for f := range k.known {
			for _, g := range k.grants(f, t.state) {
				want[g] = true
			}
		}
	}
	maps.DeleteFunc(t.granted, func(g policy.Grant, _ bool) bool { return !want[g] })
	t.mu.Unlock()
	if len(t.given) != len(want) || slices.ContainsFunc(t.given, func(g policy.Grant) bool { return !want[g] }) {
		t.given = slices.Collect(maps.Keys(want))
	}
	err := t.filter.Set(t.state, t.given)
	if err != nil {
		clear(want)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.granted = want
	return err
}

// confine reports a change of Confined. The caller holds t.kernel.
func (t *Table) confine(k *task) error {
	if k.confined() != k.told && t.onConfine != nil {
		if err := t.onConfine(k.ID); err != nil {
			return fmt.Errorf("DNS queries of task %s: %w", k.ID, err)
		}
	}
	k.told = k.confined()
	return nil
}

func (t granting) Grant(grants []policy.Grant) error {
	t.kernel.Lock()
	defer t.kernel.Unlock()
	return t.filter.Grant(grants)
}

func (t granting) Connections() ([]policy.Connection, error) {
	t.kernel.Lock()
	defer t.kernel.Unlock()
	return t.filter.Connections()
}

func (t granting) Track(connections []policy.Connection) error {
	t.kernel.Lock()
	defer t.kernel.Unlock()
	return t.filter.Track(connections)
}

func (t granting) End(connections []policy.Connection) error {
	t.kernel.Lock()
	defer t.kernel.Unlock()
	return t.filter.End(connections)
}

func (t granting) Events() ([]policy.Event, uint64, error) {
	t.kernel.Lock()
	defer t.kernel.Unlock()
	return t.filter.Events()
}
