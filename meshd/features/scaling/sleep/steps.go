package sleep

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// retry is the pause after a node has not answered.
	retry = 5 * time.Second
	// maxServices limits the services of a query and of a transaction.
	maxServices = 200
)

// putToSleep takes both steps for those of the services that are unused. Only this function sets Sleep, so the answers belong to the
// first step that a service is in. The next round wakes those that remain there.
func (l *loop) putToSleep(ctx context.Context, due []*store.Service) error {
	due = l.unused(ctx, due[:min(len(due), maxServices)], false)
	var held []*store.Service
	err := store.Transact(ctx, l.Store, l.proposer, func(tx *store.Tx) error {
		held = slices.DeleteFunc(slices.Clone(due), func(s *store.Service) bool { return tx.Service(s.ID) != s || !l.isDue(tx.View, s) })
		for _, s := range held {
			next := *s
			next.Sleep = &store.Sleep{Since: time.Now().UTC()}
			tx.Update(&next)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, asked := range l.unused(ctx, held, true) {
		err := store.Transact(ctx, l.Store, l.proposer, func(tx *store.Tx) error {
			if s := tx.Service(asked.ID); s != nil && s.Sleep != nil && l.isDue(tx.View, s) && l.needed(tx.View)[s.ID] == "" {
				services.Sleep(tx, s)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *loop) isDue(v *store.View, s *store.Service) bool {
	at, _ := l.dueAt(v, s)
	return !at.IsZero() && !at.After(time.Now())
}

// unused returns the services that no node has seen used for their idle time, and postpones the others.
func (l *loop) unused(ctx context.Context, all []*store.Service, sleeping bool) []*store.Service {
	if len(all) == 0 {
		return nil
	}
	q := demand.Query{Sleeping: sleeping, Review: true}
	for _, s := range all {
		q.Services = append(q.Services, s.ID)
	}
	if sleeping {
		q.Revision = l.firstStep(q.Services)
	}
	reports, _ := demand.Ask(ctx, l.Nodes, l.nodesUp(), q)
	up := l.nodesUp() // one may have returned meanwhile
	return slices.DeleteFunc(all, func(s *store.Service) bool {
		left, why := l.awakeFor(s, up, reports)
		l.postpone(s.ID, left, why)
		return left > 0
	})
}

// firstStep returns the commit in which services took the first step together, or a later one if all have changed since.
func (l *loop) firstStep(ids []string) (index uint64) {
	l.Store.View(func(v *store.View) {
		index = v.Index()
		for _, id := range ids {
			if s := v.Service(id); s != nil {
				index = min(index, s.Version.Index)
			}
		}
	})
	return index
}

func (l *loop) nodesUp() (nodes []*store.Node) {
	l.Store.View(func(v *store.View) { nodes = v.Nodes() })
	return slices.DeleteFunc(nodes, func(n *store.Node) bool { return n.Status.State == swarm.NodeStateDown })
}
