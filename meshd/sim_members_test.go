package meshd

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// members creates the service db, with a volume for each of its three replicas.
func (c dataCluster) members() {
	c.create("db", withReplicas(3), func(s *swarm.ServiceSpec) {
		s.Labels = map[string]string{label.VolumeMove: "false"}
		s.TaskTemplate.ContainerSpec.Mounts[0].Source = "data-{{.Task.Slot}}"
		s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 1}
	})
	c.expectMembers("service=db&replicas=2", "2/3 true")
}

func (c dataCluster) expectMembers(change, want string) {
	c.Helper()
	c.eventually(change+" leaves "+want, func() bool {
		var all []volumesapi.Members
		c.expect(http.StatusOK, http.MethodGet, volumesapi.ListMembers.Path+"?"+change, nil, &all)
		got := ""
		for _, m := range all {
			got += fmt.Sprintf("%d/%d %t", m.Left, m.Of, m.Majority)
		}
		return got == want
	})
}

func (c dataCluster) expectResting(n *simNode, want bool) {
	c.Helper()
	c.eventually(fmt.Sprint("the volume on ", n.name, " is resting: ", want), func() bool {
		var left report.Remains
		c.expect(http.StatusOK, http.MethodGet, volumesapi.Remains.For(n.id).Path, nil, &left)
		return len(left.Items) == 1 && left.Items[0].Resting == want && !left.Items[0].Leaving
	})
}

func TestDrainsCountMembers(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		c.members()
		c.expectMembers("drain="+c.nodes[0].id, "")
		c.expectMembers("drain="+c.nodes[1].id, "2/3 true")
		c.setAvailability(c.nodes[1], swarm.NodeAvailabilityDrain)
		c.expectResting(c.nodes[1], true)

		c.expectMembers("drain="+c.nodes[2].id, "1/3 false")
		c.setAvailability(c.nodes[2], swarm.NodeAvailabilityDrain)
		c.expectResting(c.nodes[2], false)
	})
}

func TestScalingCountsMembers(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		c.members()
		for replicas, want := range []string{"", "1/3 false", "2/3 true", "", ""} {
			c.expectMembers(fmt.Sprint("service=db&replicas=", replicas), want)
		}

		var s swarm.Service
		var response swarm.ServiceUpdateResponse
		c.expect(http.StatusOK, http.MethodGet, "/services/db", nil, &s)
		withReplicas(1)(&s.Spec)
		c.expect(http.StatusOK, http.MethodPost, fmt.Sprint("/services/db/update?version=", s.Version.Index), s.Spec, &response)
		if !slices.ContainsFunc(response.Warnings, func(w string) bool { return strings.Contains(w, "keeps 1 of its 3 members") }) {
			t.Errorf("scaling to one replica gives the warnings %q", response.Warnings)
		}
	})
}
