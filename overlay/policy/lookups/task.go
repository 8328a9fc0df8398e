package lookups

import (
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/overlay/policy"
)

const (
	// maxEntries limits the addresses and aliases of one task.
	maxEntries = 2048
	// maxOrigins limits the names for which a lookup of their common alias counts.
	maxOrigins = 8
	// grace is how long an address counts beyond its TTL, once its name has others.
	grace = time.Hour
	// refreshPeriod is how often answers without news cause a task to be saved, for their later expiry.
	refreshPeriod = time.Minute
	// maxTTL limits the TTL of a record.
	maxTTL = 24 * time.Hour
)

// task is a Task with its lookups. The exported fields are saved. Task and Workload change only under both locks of the Table.
type task struct {
	Task
	// Assigned says that the last SetTasks had the task. Workload is nil if the filter's state does not have it.
	Assigned bool
	Workload *policy.Workload
	// Entries are in the order of their last lookup.
	Entries []entry

	// dirty says that the task differs from its file, and unsaved that the last attempt to write it failed.
	dirty, unsaved, hasFile bool
	// told is what confined returned at the last successful OnConfine callback.
	told bool
	// saved is when the file was last written, and trimmed when grants last had to make room.
	saved, trimmed time.Time
	// refused are the last names that the task may not resolve.
	refused []string
}

// question is what a task has asked.
type question struct {
	Asked string
	Type  uint16
}

// fact says that a name leads to an address, or to an alias.
type fact struct {
	// Name was asked for, or has the name that was asked for as an alias.
	Name  string
	Addr  netip.Addr `json:",omitzero"`
	Alias string     `json:",omitempty"`
}

// entry is a fact from an answer.
type entry struct {
	question
	fact
	// Until counts only after a later answer has Replaced the entry, because many clients cache an answer for ever.
	Until    time.Time
	Replaced bool `json:",omitempty"`
}

// known yields the task's hosts, and then its entries from the newest. k may be nil.
func (k *task) known(yield func(fact) bool) {
	if k == nil {
		return
	}
	for name, addrs := range k.Hosts {
		for _, addr := range addrs {
			if !yield(fact{Name: name, Addr: addr}) {
				return
			}
		}
	}
	for i := range slices.Backward(k.Entries) {
		if !yield(k.Entries[i].fact) {
			return
		}
	}
}

// closed reports whether only rules allow the task's connections, be it in audit mode.
func (k *task) closed() bool { return k.Workload != nil && k.Workload.Policy.To.Closed }

func (k *task) hasPeer(is func(policy.Peer) bool) bool {
	return k.closed() && slices.ContainsFunc(k.Workload.Policy.To.Rules, func(r policy.Rule) bool { return is(r.Peer) })
}

func (k *task) hasNameRules() bool {
	return k.hasPeer(func(p policy.Peer) bool { return p.Kind == policy.Name })
}

func (k *task) hasRuleFor(name string) bool {
	return k.hasPeer(func(p policy.Peer) bool { return p.MatchesName(name) })
}

// limited reports whether the task may resolve only some names.
func (k *task) limited() bool {
	return k.closed() && !k.Workload.Policy.Audit && !k.hasPeer(func(p policy.Peer) bool { return p.Kind == policy.Any || p.Kind == policy.Outside })
}

// confined reports whether the task must not reach the engine's resolver.
func (k *task) confined() bool { return k.limited() && !k.AsksEngine }

// covers reports whether there is a rule for a name, or for one that leads to it.
func (k *task) covers(name string) bool {
	return k.hasRuleFor(name) || slices.ContainsFunc(k.origins(name), k.hasRuleFor)
}

// origins returns the names that lead to an alias. It prefers those with a rule.
func (k *task) origins(alias string) []string {
	var ruled, others []string
	for f := range k.known {
		if f.Alias == "" || f.Alias != alias || f.Name == alias {
			continue
		}
		list := &others
		if k.hasRuleFor(f.Name) {
			list = &ruled
		}
		if len(*list) < maxOrigins && !slices.Contains(*list, f.Name) {
			*list = append(*list, f.Name)
		}
	}
	return append(ruled, others...)[:min(len(ruled)+len(others), maxOrigins)]
}

// factsOf returns the facts of an answer, at most as many as half of the table holds, and the number of those that it has left out.
func (k *task) factsOf(asked string, addrs []netip.Addr, aliases []string) (facts []fact, omitted int) {
	for _, name := range append(k.origins(asked), asked) {
		for _, addr := range addrs {
			facts = append(facts, fact{Name: name, Addr: addr})
		}
		for _, alias := range aliases {
			facts = append(facts, fact{Name: name, Alias: alias})
		}
	}
	if len(facts) > maxEntries/2 && k.hasNameRules() {
		facts = slices.DeleteFunc(facts, func(f fact) bool { return !k.hasRuleFor(f.Name) })
	}
	kept := min(len(facts), maxEntries/2)
	return facts[:kept], len(facts) - kept
}

// record makes an answer the latest to its question. It reports whether there is room for it.
func (k *task) record(a answer) bool {
	q, facts := a.question, a.facts
	fresh := make(map[fact]bool, len(facts))
	for _, f := range facts {
		fresh[f] = true
	}
	size := len(k.Entries) + len(fresh)
	for i := range k.Entries {
		if e := &k.Entries[i]; e.question == q && fresh[e.fact] {
			size--
		}
	}
	if size > maxEntries {
		return false
	}
	k.dirty = k.dirty || size > len(k.Entries) || time.Since(k.saved) > refreshPeriod
	k.Entries = slices.DeleteFunc(k.Entries, func(e entry) bool {
		k.dirty = k.dirty || e.question == q && e.Replaced == fresh[e.fact] // it returns, or is replaced now
		return e.question == q && fresh[e.fact]
	})
	for i := range k.Entries {
		if e := &k.Entries[i]; e.question == q {
			e.Replaced = true
		}
	}
	for _, f := range slices.Backward(facts) {
		if fresh[f] {
			k.Entries, fresh[f] = append(k.Entries, entry{question: q, fact: f, Until: a.until}), false
		}
	}
	return true
}

// grants returns what the task's rules make of a fact.
func (k *task) grants(f fact, s policy.State) []policy.Grant {
	if !k.closed() || !f.Addr.IsValid() {
		return nil
	}
	var grants []policy.Grant
	for _, r := range k.Workload.Policy.To.Rules {
		if r.Peer.MatchesName(f.Name) {
			for _, ports := range r.PortsAt(s.Destination(f.Addr)) {
				grants = append(grants, policy.Grant{Workload: k.Workload.ID, Addr: f.Addr, Ports: ports})
			}
		}
	}
	return grants
}
