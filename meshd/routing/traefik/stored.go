package traefik

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func mode(c *store.Cluster) string {
	if c == nil {
		return Off
	}
	return cmp.Or(label.Value(c.Spec.Labels, label.Traefik), Off)
}

// ForService returns the translations by service name. It may omit services for which there is nothing to translate. If next is not
// nil, it counts as stored, and versions that are held count as active.
func ForService(v *store.View, next *swarm.ServiceSpec) map[string]Result {
	return Translate(input(v, next))
}

// concerned has the services with labels for Traefik, under the empty string.
var concerned = store.IndexServices("traefik", func(s *store.Service) []string {
	if Concerns(s.Spec.Labels) || Concerns(s.Active().Labels) {
		return []string{""}
	}
	return nil
})

func input(v *store.View, next *swarm.ServiceSpec) (services []Service, cfg Config) {
	if len(concerned.Find(v, "")) == 0 && (next == nil || !Concerns(next.Labels)) {
		return nil, cfg
	}
	all, planned := v.Services(), next != nil
	slices.SortFunc(all, func(a, b *store.Service) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID))
	})
	for _, s := range all {
		spec := &s.Spec
		if !planned {
			spec = s.Active()
		}
		if next != nil && next.Name == spec.Name {
			spec, next = next, nil
		}
		services = append(services, Service{Name: spec.Name, Labels: spec.Labels})
	}
	if next != nil {
		services = append(services, Service{Name: next.Name, Labels: next.Labels})
	}
	if !slices.ContainsFunc(services, func(s Service) bool { return Concerns(s.Labels) }) {
		return nil, cfg
	}
	return services, Config{Mode: mode(v.Cluster())}
}

// Loop is a control loop of the leader. It translates again when a route may have changed without an update of its service: by
// another service, a rollback or a setting of the swarm.
type Loop struct {
	store    *store.Store
	proposer store.Proposer
	log      *slog.Logger
	due      bool
}

// NewLoop returns a Loop.
func NewLoop(s *store.Store, p store.Proposer, log *slog.Logger) *Loop {
	return &Loop{store: s, proposer: p, log: log}
}

// Run runs the loop until ctx ends.
func (l *Loop) Run(ctx context.Context) error { return control.Run(ctx, l.store, l.log, l) }

// Reset implements control.Loop. Each leader translates all routes again, since another release may have stored them.
func (l *Loop) Reset(*store.View) { l.due = true }

// Observe implements control.Loop.
func (l *Loop) Observe(e store.Event) {
	switch o := e.Object().(type) {
	case *store.Service:
		l.due = l.due || !maps.Equal(routeLabels(e.Old), routeLabels(e.New))
	case *store.Cluster:
		old, _ := e.Old.(*store.Cluster)
		l.due = l.due || old == nil || mode(old) != mode(o)
	}
}

// routeLabels returns the labels of a service if they can affect a translation.
func routeLabels(o store.Object) map[string]string {
	if s, ok := o.(*store.Service); ok && (Concerns(s.Active().Labels) || label.AsksHTTP(s.Active().Labels)) {
		return s.Active().Labels
	}
	return nil
}

// Round implements control.Loop. It changes all services in one commit, because a path may move from one to another.
func (l *Loop) Round(ctx context.Context) (time.Time, error) {
	if !l.due {
		return time.Time{}, nil
	}
	err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error {
		results := ForService(tx.View, nil)
		for _, s := range tx.Services() {
			if r, ok := results[s.Spec.Name]; ok && !maps.Equal(r.Labels, s.Active().Labels) {
				next := *s
				if s.Active() == s.PreviousSpec {
					next.PreviousSpec = new(*s.PreviousSpec)
				}
				next.Active().Labels = r.Labels
				tx.Update(&next)
			}
		}
		return nil
	})
	l.due = err != nil
	return time.Time{}, err
}
