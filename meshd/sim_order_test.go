package meshd

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// serves waits until three replicas run, all with the given host name and target port.
func (c filesCluster) serves(host string, port uint32) {
	c.Helper()
	c.until("the tasks serve "+host, func(*store.View) error {
		var got []string
		for _, n := range c.nodes {
			for _, t := range n.engine.alive() {
				if t.Endpoint != nil && len(t.Endpoint.Ports) > 0 {
					got = append(got, fmt.Sprint(t.Service.Labels[label.HTTPHost], t.Endpoint.Ports[0].TargetPort))
				}
			}
		}
		if !slices.Equal(got, slices.Repeat([]string{fmt.Sprint(host, port)}, 3)) {
			return fmt.Errorf("they serve %q", got)
		}
		return nil
	})
}

// endHook ends the hook of web as soon as it runs, and waits until the leader knows.
func (c filesCluster) endHook(exit agent.Exit) {
	c.Helper()
	c.until("the hook has ended", func(v *store.View) error {
		s := v.ServiceByName("web")
		if s.Hold == nil || s.Hold.Failed {
			return nil
		}
		for _, n := range c.nodes {
			if n.engine.State(s.Hold.Task) == agent.ContainerRunning {
				n.engine.Exit(s.Hold.Task, exit)
			}
		}
		return fmt.Errorf("the update is %+v", s.UpdateStatus)
	})
}

func TestOldVersionKeepsItsSettingsAfterFailedHook(t *testing.T) {
	at := func(host string, port uint32) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) {
			s.Labels, s.UpdateConfig = map[string]string{label.HTTPHost: host}, nil
			s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 8080, TargetPort: port}}}
		}
	}
	runFilesCluster(t, nil, func(c filesCluster) {
		c.forceUpdate("web", at("old.example.com", 80))
		c.serves("old.example.com", 80)
		c.forceUpdate("web", at("new.example.com", 81), func(s *swarm.ServiceSpec) {
			s.Labels[label.PreStart], s.TaskTemplate.ContainerSpec.Secrets = "migrate", nil
		})
		c.endHook(agent.Exit{Code: 1})
		c.expect(http.StatusBadRequest, http.MethodDelete, "/secrets/key", nil, nil)
		for _, n := range c.nodes {
			n.engine.endAll()
		}
		c.serves("old.example.com", 80)
		c.send("", 3)
		c.endHook(agent.Exit{})
		c.serves("new.example.com", 81)
	})
}
