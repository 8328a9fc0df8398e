package lookups

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/overlay/policy"
)

// recentRefusals is how many refused names of a task are recognised when they return with a search domain.
const recentRefusals = 16

var errFull = errors.New("the task has resolved too many addresses")

// OnLookup sets the callback for refused lookups, and for the successful ones of workloads in audit mode. It is called concurrently,
// and must not block.
func (t *Table) OnLookup(report func(w *policy.Workload, name string, refused bool)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onLookup = report
}

// Allows implements dns.Gate.
func (t *Table) Allows(client netip.Addr, name string) (allowed, limited bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.clients[client]
	if k == nil || !k.limited() {
		return true, false
	}
	return k.covers(name), true
}

// Refused implements dns.Gate.
func (t *Table) Refused(client netip.Addr, name string) {
	t.mu.Lock()
	k, report := t.clients[client], t.onLookup
	if k == nil || !k.closed() || report == nil {
		t.mu.Unlock()
		return
	}
	w := k.Workload
	stems, noise := k.refuse(name, t.search)
	t.mu.Unlock()
	if !noise && !slices.ContainsFunc(stems, func(stem string) bool { return t.cfg.Inside(client, stem) }) {
		report(w, reported(name), true)
	}
}

// refuse notes a refused name, and returns it without each search domain that it ends in. noise says that the query is only a step
// through the search list: another step is allowed, or has been reported.
func (k *task) refuse(name string, search []string) (stems []string, noise bool) {
	if len(k.Search) > 0 {
		search = k.Search
	}
	allowedLater := func(stem string) bool {
		return slices.ContainsFunc(search, func(domain string) bool {
			// A wildcard for a search domain matches every stem.
			return k.hasPeer(func(p policy.Peer) bool {
				full := stem + "." + Canonical(domain)
				return p.MatchesName(full) && (p.Name == full || !strings.Contains(stem, "."))
			})
		})
	}
	if !strings.Contains(name, ".") || allowedLater(name) {
		return nil, true
	}
	for _, domain := range search {
		if stem, ok := strings.CutSuffix(name, "."+Canonical(domain)); ok {
			if k.covers(stem) || allowedLater(stem) || slices.Contains(k.refused, stem) {
				return nil, true
			}
			stems = append(stems, stem)
		}
	}
	if !slices.Contains(k.refused, name) {
		k.refused = append(k.refused[max(len(k.refused)-recentRefusals+1, 0):], name)
	}
	return stems, false
}

// Canonical returns a DNS name as a Table takes it: in lower case, without a trailing dot.
func Canonical(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// reported returns one name for all reverse lookups, since some servers make one for each visitor.
func reported(name string) string {
	for _, suffix := range []string{".in-addr.arpa", ".ip6.arpa"} {
		if strings.HasSuffix(name, suffix) {
			return "*" + suffix
		}
	}
	return name
}

// Resolved implements dns.Gate. It returns when the filter has the grants.
func (t *Table) Resolved(ctx context.Context, client netip.Addr, name string, qtype uint16, addrs []netip.Addr, aliases []string, ttl time.Duration) error {
	t.mu.Lock()
	k, report := t.clients[client], t.onLookup
	if k == nil {
		t.mu.Unlock()
		return nil
	}
	facts, omitted := k.factsOf(name, addrs, aliases)
	a := answer{question{name, qtype}, facts, time.Now().Add(min(ttl, maxTTL) + grace)}
	w := k.Workload
	audit := w != nil && w.Policy.Audit
	audited := audit && report != nil && len(k.origins(name)) == 0
	essential := !audit && k.closed() && k.covers(name)
	missing, room := t.add(k, a)
	t.mu.Unlock()
	if essential && omitted > 0 {
		t.cfg.Limits.AddN(overlimit.Event{Limit: overlimit.PolicyAddresses, Value: maxEntries / 2, Client: client}, uint64(omitted))
	}
	if audited {
		report(w, reported(name), false)
	}
	if room && len(missing) == 0 {
		return nil
	}
	if err := t.grant(ctx, k, a); err != nil && essential {
		return err
	}
	return nil
}

// answer is the result of a lookup.
type answer struct {
	question
	facts []fact
	until time.Time
}

// add records an answer, and returns those of its grants that the kernel may lack. The caller holds t.mu.
func (t *Table) add(k *task, a answer) (missing map[policy.Grant]bool, room bool) {
	if len(a.facts) == 0 {
		return nil, true
	}
	if room = k.record(a); !room && !k.hasNameRules() {
		k.trim(len(a.facts), nil)
		room = k.record(a)
	}
	missing = map[policy.Grant]bool{}
	for _, f := range a.facts {
		for _, g := range k.grants(f, t.state) {
			if !t.granted[g] {
				missing[g] = true
			}
		}
	}
	return missing, room
}

// grant puts the grants of an answer into the kernel, by the rules that are there. It saves them too, since the next daemon would end
// connections that it cannot explain.
func (t *Table) grant(ctx context.Context, k *task, a answer) error {
	select {
	case <-t.ready:
	case <-ctx.Done():
		return ctx.Err()
	}
	t.kernel.Lock()
	defer t.kernel.Unlock()
	add := func() (map[policy.Grant]bool, bool) {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.add(k, a)
	}
	missing, room := add()
	if !room {
		if err := t.makeRoom(k, len(a.facts)); err != nil {
			return err
		}
		if missing, room = add(); !room {
			t.countLost(k, len(a.facts))
			return errFull
		}
	}
	if len(missing) == 0 {
		return nil
	}
	if err := t.filter.Grant(slices.Collect(maps.Keys(missing))); err != nil {
		return err
	}
	t.saveOrWarn(k)
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.Copy(t.granted, missing)
	return nil
}
