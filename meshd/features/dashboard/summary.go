package dashboard

import (
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/phrase"
)

// summary derives the health of the stacks and of the cluster from the objects that a feed has read.
type summary struct {
	services map[string]Service
	nodes    map[string]Node
	// stacks are those of the last result.
	stacks map[string][]Health
}

// note records the object of a key, which is nil if it is gone.
func (s *summary) note(key string, object any) {
	if s.services == nil {
		s.services, s.nodes = map[string]Service{}, map[string]Node{}
	}
	switch o := object.(type) {
	case Service:
		s.services[key] = o
	case Node:
		s.nodes[key] = o
	case nil:
		delete(s.services, key)
		delete(s.nodes, key)
	}
}

// objects returns the objects of kindStack and kindHeadline by their keys, and nil for the stacks that are gone.
func (s *summary) objects(problems map[string]Problem, hasLeader bool) map[string]any {
	out := map[string]any{kindHeadline: Health{LevelUnknown, "The state of the cluster is unknown"}}
	if hasLeader {
		out[kindHeadline] = s.headline(problems)
	}
	for name := range s.stacks {
		out[key(kindStack, name)] = nil
	}
	s.stacks = map[string][]Health{}
	for _, o := range s.services {
		if o.Stack != "" {
			s.stacks[o.Stack] = append(s.stacks[o.Stack], o.Health)
		}
	}
	for name, services := range s.stacks {
		out[key(kindStack, name)] = stackHealth(services)
	}
	return out
}

func (s *summary) headline(problems map[string]Problem) Health {
	level, open, silenced, excused := LevelWarning, 0, 0, map[string]bool{}
	for k, p := range problems {
		switch {
		case !strings.HasPrefix(k, kindFinding), p.Level == LevelNote:
		case !p.Silenced.IsZero():
			silenced++
			excused[p.About] = true
		default:
			open++
			if p.Level == LevelError {
				level = LevelError
			}
		}
	}
	parts := s.unresponsiveNodes(excused)
	if open > 0 {
		parts = append(parts, phrase.Count(open, "problem")+" to look at")
	}
	switch lacking := s.lackingTasks(); {
	case len(parts) > 0:
		return Health{level, strings.Join(parts, " · ")}
	case silenced > 0:
		return Health{LevelIdle, phrase.Count(silenced, "silenced problem")}
	case lacking > 0:
		return Health{LevelBusy, "Waiting for tasks of " + phrase.Count(lacking, "service")}
	}
	return Health{LevelOK, "Everything is all right"}
}

// unresponsiveNodes returns a clause about the nodes that should be ready and are not, or nothing. It leaves out those with excused keys.
func (s *summary) unresponsiveNodes(excused map[string]bool) []string {
	var names []string
	for k, n := range s.nodes {
		if n.State != swarm.NodeStateReady && n.Health.Level.isBad() && !excused[k] {
			names = append(names, n.Name)
		}
	}
	switch len(names) {
	case 0:
		return nil
	case 1:
		return []string{names[0] + " does not respond"}
	}
	return []string{fmt.Sprint(len(names), " nodes do not respond")}
}

// lackingTasks counts the services that have fewer running tasks than they should.
func (s *summary) lackingTasks() (n int) {
	for _, o := range s.services {
		if !o.finite && !o.Sleeping && o.Running < o.Wanted {
			n++
		}
	}
	return n
}
