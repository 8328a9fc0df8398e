package audit

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay/policy"
)

// maxDoubtful limits the entries of one node that are shown although they cannot be verified.
const maxDoubtful = 50

// Suggest returns the labels that allow what the services of a stack, or one service, have done in audit mode since a time, and what
// was refused to them.
func Suggest(
	ctx context.Context, c Cluster, own *connections.Recorder, name string, since time.Time,
) (out policyapi.Suggestion, err error) {
	var services []*store.Service
	c.Store().View(func(v *store.View) { services, out.Gaps, err = servicesWithPolicy(v, name) })
	if err != nil {
		return out, err
	}
	c = wholeCluster{c} // the user chooses among its own services, but their peers may be any
	irrelevant := func(e connections.Entry) bool {
		return !slices.ContainsFunc(services, func(s *store.Service) bool { return e.Involves(s.Spec.Name) })
	}
	doubtful := map[connections.Key]string{}
	doubt := func(n *store.Node, rest []connections.Entry) {
		rest = slices.DeleteFunc(rest, func(e connections.Entry) bool { return irrelevant(e) || own.Has(e.Key) })
		for _, e := range rest[:min(len(rest), maxDoubtful)] {
			doubtful[e.Key] = n.Hostname()
		}
	}
	gaps := ask(ctx, c, toAll(c, learnedSince(since)), since, func(n *store.Node, r connections.Report) { doubt(n, merge(c, own, n, r)) })
	learned := own.Learned(since).Entries
	entries := slices.DeleteFunc(slices.Clone(learned), irrelevant)
	more := ask(ctx, c, toAll(c, deniedPath), since, func(n *store.Node, r connections.Report) {
		if r.Truncated {
			gaps = append(gaps, "only the latest refusals of "+n.Hostname()+" were read")
		}
		r.Entries = slices.DeleteFunc(r.Entries[:min(len(r.Entries), connections.MaxDenied)], func(e connections.Entry) bool {
			return !e.Refused || e.Last.Before(since) || irrelevant(e)
		})
		credible, rest := verify(c, n, r)
		entries = append(entries, credible...)
		doubt(n, rest)
	})
	out.Gaps = append(out.Gaps, slices.Compact(slices.Sorted(slices.Values(append(gaps, more...))))...)
	for _, e := range entries {
		delete(doubtful, e.Key)
	}
	out.First, out.Last = period(entries, since)
	began, _ := period(slices.DeleteFunc(slices.Clone(entries), func(e connections.Entry) bool { return e.Refused }), since)
	var unseen map[string]absence
	var closing []policy.Peer
	c.Store().View(func(v *store.View) {
		unseen = unobservedIn(v, services[0].Spec.Labels[store.StackLabel], learned, began)
		for _, s := range services {
			if inAudit(v, s) && unseen[s.Spec.Name] == "" {
				closing = append(closing, policy.Peer{Kind: policy.Service, Name: s.Spec.Name})
			}
		}
	})
	for _, s := range services {
		c.Store().View(func(v *store.View) {
			d := newRuleSet(v, s)
			if d.enforced {
				d.keepRules(closing, entries)
			} else {
				d.spare(unseen)
			}
			d.addAll(entries, doubtful)
			out.Services, out.Gaps = append(out.Services, d.labels()), append(out.Gaps, d.warnings()...)
		})
	}
	return out, nil
}

// wholeCluster is a cluster without the scope of a user.
type wholeCluster struct{ Cluster }

// Store implements Cluster.
func (c wholeCluster) Store() *store.Store { return c.Cluster.Store().Whole() }

// period returns the times of the first and the last connection since a time, or zero if there is none.
func period(entries []connections.Entry, since time.Time) (first, last time.Time) {
	for _, e := range entries {
		first, last = later(since, earlier(cmp.Or(first, e.First), e.First)), later(last, e.Last)
	}
	return first, last
}

// servicesWithPolicy returns those services of the stack or service with a name that have a policy, and a sentence for each other one.
func servicesWithPolicy(v *store.View, name string) (chosen []*store.Service, gaps []string, err error) {
	all := slices.DeleteFunc(slices.Clone(v.Services()), func(s *store.Service) bool { return s.Spec.Labels[store.StackLabel] != name })
	if s := v.ServiceByName(name); len(all) == 0 && s != nil {
		all = append(all, s)
	}
	if len(all) == 0 {
		return nil, nil, rpc.Errorf(errdefs.ErrNotFound, "there is no stack or service %q", name)
	}
	slices.SortFunc(all, func(a, b *store.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
	for _, s := range all {
		if netpolicy.Service(s).Closed(v) {
			chosen = append(chosen, s)
		} else {
			gaps = append(gaps, fmt.Sprintf("%s is left out, because it has no rules and is not in audit mode", s.Spec.Name))
		}
	}
	if len(chosen) == 0 {
		return nil, nil, rpc.Errorf(errdefs.ErrInvalidArgument,
			"no service of %s has rules or is in audit mode: add the label %s=audit, use the application, and try again", name, label.Policy)
	}
	return chosen, gaps, nil
}
