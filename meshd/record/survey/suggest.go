package survey

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/api/report"
	"github.com/meshd/meshd/meshd/record"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/rpc"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxDoubtful limits the entries of one node that are shown although they cannot be verified.
const maxDoubtful = 50

// Suggest returns the labels that allow what the services of a stack, or one service, have done in audit mode since a time.
func Suggest(ctx context.Context, c Cluster, own *record.Recorder, name string, since time.Time) (out report.Suggestion, err error) {
	var services []*store.Service
	c.Store().View(func(v *store.View) { services, out.Gaps, err = auditedServices(v, name) })
	if err != nil {
		return out, err
	}
	irrelevant := func(e record.Entry) bool {
		return !slices.ContainsFunc(services, func(s *store.Service) bool { return e.Involves(s.Spec.Name) })
	}
	doubtful := map[record.Key]string{}
	gaps := ask(ctx, c, toAll(c, learnedSince(since)), since, func(n *store.Node, r record.Report) {
		rest := slices.DeleteFunc(merge(c, own, n, r), func(e record.Entry) bool { return irrelevant(e) || own.Has(e.Key) })
		for _, e := range rest[:min(len(rest), maxDoubtful)] {
			doubtful[e.Key] = n.Hostname()
		}
	})
	out.Gaps = append(out.Gaps, gaps...)
	entries := slices.DeleteFunc(own.Learned(since).Entries, irrelevant)
	for _, e := range entries {
		delete(doubtful, e.Key)
		out.First, out.Last = earlier(cmp.Or(out.First, e.First), e.First), entries[0].Last
	}
	if len(entries) > 0 && out.First.Before(since) {
		out.First = since
	}
	for _, s := range services {
		c.Store().View(func(v *store.View) {
			d := newDraft(v, s)
			d.addAll(entries, doubtful)
			out.Services = append(out.Services, d.labels())
			if d.incomplete {
				out.Gaps = append(out.Gaps, "the rules of "+s.Spec.Name+" leave out connections: see the comments there")
			}
		})
	}
	return out, nil
}

// auditedServices returns the services in audit mode of the stack or service with a name, and a sentence for each other one.
func auditedServices(v *store.View, name string) (audited []*store.Service, gaps []string, err error) {
	all := slices.DeleteFunc(slices.Clone(v.Services()), func(s *store.Service) bool { return s.Spec.Labels[store.StackLabel] != name })
	if s := v.ServiceByName(name); len(all) == 0 && s != nil {
		all = append(all, s)
	}
	if len(all) == 0 {
		return nil, nil, rpc.Errorf(errdefs.ErrNotFound, "there is no stack or service %q", name)
	}
	slices.SortFunc(all, func(a, b *store.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
	for _, s := range all {
		if inAudit(v, s) {
			audited = append(audited, s)
		} else {
			gaps = append(gaps, fmt.Sprintf("%s is left out, because it is not in audit mode", s.Spec.Name))
		}
	}
	if len(audited) == 0 {
		return nil, nil, rpc.Errorf(errdefs.ErrInvalidArgument,
			"no service of %s is in audit mode: add the label %s=audit, use the application, and try again", name, label.Policy)
	}
	return audited, gaps, nil
}
