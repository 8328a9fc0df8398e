package volumes

import (
	"strconv"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

func listMembers(r member.Request) ([]volumesapi.Members, error) {
	var all []volumes.Members
	err := lookup.View(r.Control.Store(), func(v *store.View) (err error) {
		if query := r.URL.Query(); query.Has("drain") {
			all, err = afterDrain(v, query.Get("drain"))
		} else {
			all, err = afterScaling(v, query.Get("service"), query.Get("replicas"))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	var out []volumesapi.Members
	for _, m := range all {
		out = append(out, volumesapi.Members{Service: m.Service, Left: m.Left, Of: m.Of, Majority: m.Majority(), Says: m.String()})
	}
	return out, nil
}

func afterDrain(v *store.View, node string) ([]volumes.Members, error) {
	n, err := lookup.Node(v, node)
	if err != nil {
		return nil, err
	}
	return volumes.AfterDrain(v.Visible(), n.ID), nil
}

func afterScaling(v *store.View, service, replicas string) ([]volumes.Members, error) {
	count, err := strconv.ParseUint(replicas, 10, 31)
	if err != nil || service == "" {
		return nil, fault.Invalid("name a node in drain, or a service and its number of replicas")
	}
	s, err := lookup.Service(v, service)
	if err != nil {
		return nil, err
	}
	if m, shrinks := volumes.AfterScaling(v, s, &s.Spec, int(count)); shrinks {
		return []volumes.Members{m}, nil
	}
	return nil, nil
}

// restingMember describes the volume of a member that a drain stops on purpose. It returns false for any other volume.
func restingMember(v *store.View, c *store.Volume) (report.Remnant, bool) {
	m, rests := volumes.Resting(v, c)
	if !rests {
		return report.Remnant{}, false
	}
	item := report.Remnant{Reason: "its task waits for the node; " + m.String(), Resting: m.Majority()}
	s := v.ServiceByName(m.Service)
	if !item.Resting || !primary.Used(s) {
		return item, true
	}
	switch t := v.Task(s.Primary.Task); {
	case t != nil && t.NodeID != c.NodeID:
		return item, true
	case t != nil && placement.Reached(v.Node(t.NodeID)), t == nil && time.Since(s.Primary.Since) < primary.MaxElection:
		return report.Remnant{Reason: "waiting until service " + m.Service + " has another primary", Leaving: true}, true
	}
	return report.Remnant{Reason: "its task waits for the node, and service " + m.Service + " has no other primary"}, true
}
