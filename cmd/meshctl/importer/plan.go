package importer

import (
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// Strategy is the way in which a service is migrated.
type Strategy int

// The values of Strategy.
const (
	// Beside starts the new service while the old one keeps running, without downtime.
	Beside Strategy = iota
	// StopFirst stops the old service before the new one starts, because both would write to the same data.
	StopFirst
	// Stays leaves the service in the Docker swarm.
	Stays
	// Moved means that the service already exists in the new cluster.
	Moved
)

// String implements fmt.Stringer.
func (s Strategy) String() string {
	return [...]string{"no pause", "stops first", "cannot move", "has moved"}[s]
}

// Service is a service of the Docker swarm in the plan.
type Service struct {
	Old      swarm.Service
	Strategy Strategy
	Spec     swarm.ServiceSpec // for the new cluster, with the names of networks, secrets and configs instead of their IDs
	// Notes explain the decision to the user, and what will differ after the move.
	Notes []string

	running int            // number of running tasks
	nodes   []node         // nodes that run them
	slots   map[int]string // IDs of those nodes in the new cluster, by slot
	label   string         // node label that ties the service, if its data is on several nodes
	shared  []string       // networks and volumes that other services may share
	group   int            // services in the same group depend on each other
}

// Name returns the name of the service.
func (s Service) Name() string { return s.Old.Spec.Name }

// Stack returns the stack of the service, or "".
func (s Service) Stack() string { return stackOf(s.Old.Spec.Labels) }

// Object is a network, secret, config or node in the plan.
type Object struct {
	Kind, Name string
	// Changes is set if the import creates the object or updates the node.
	Changes bool
	Notes   []string
}

// Plan describes what an import will do.
type Plan struct {
	Services []Service
	Objects  []Object

	nodes    []node
	networks []network.Summary
	secrets  []swarm.Secret
	configs  []swarm.Config
}

// NewPlan compares a Docker swarm with a meshd cluster, and returns the plan for moving the selected services.
func NewPlan(from, to Swarm, sel Selection) (Plan, error) {
	b := newBuilder(from, to)
	services, err := b.services(sel, Service.moves)
	if err != nil {
		return Plan{}, err
	}
	p := Plan{Services: services}
	b.objects(&p, len(sel.Only) == 0)
	return p, nil
}

// moves reports whether a service is still to be moved.
func (s Service) moves() bool { return s.Strategy == Beside || s.Strategy == StopFirst }

// Changes reports whether there is anything to do.
func (p Plan) Changes() bool {
	return slices.ContainsFunc(p.Services, Service.moves) || slices.ContainsFunc(p.Objects, func(o Object) bool { return o.Changes })
}
