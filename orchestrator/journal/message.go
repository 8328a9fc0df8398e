package journal

import (
	"cmp"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Scope is the scope of swarm events. Those of an engine are "local".
const Scope = "swarm"

// newMessage returns the event of a change in the store, or false if Docker has no events
// for the kind of object. at is the time of the commit.
func newMessage(e store.Event, at time.Time) (events.Message, bool) {
	m := events.Message{Action: events.Action(e.Action), Scope: Scope}
	a := events.Actor{Attributes: map[string]string{}}
	switch o := e.Object().(type) {
	case *store.Service:
		m.Type, a.Attributes["name"] = events.ServiceEventType, o.Spec.Name
		addServiceChanges(a.Attributes, e)
	case *store.Node:
		if e.Unchanged() {
			return m, false
		}
		m.Type, a.Attributes["name"] = events.NodeEventType, o.Hostname()
		addNodeChanges(a.Attributes, e)
	case *store.Network:
		m.Type, a.Attributes["name"] = events.NetworkEventType, o.Spec.Name
	case *store.Secret:
		m.Type, a.Attributes["name"] = events.SecretEventType, o.Spec.Name
	case *store.Config:
		m.Type, a.Attributes["name"] = events.ConfigEventType, o.Spec.Name
	default:
		return m, false
	}
	a.ID = e.Object().Key()
	if e.New != nil { // the event may be recorded later than the change happened
		at = store.UpdatedAt(e.New)
	}
	m.Actor, m.Time, m.TimeNano = a, at.Unix(), at.UnixNano()
	return m, true
}

func stackOf(o store.Object) string {
	switch o := o.(type) {
	case *store.Service:
		return o.Stack()
	case *store.Network:
		return o.Spec.Labels[store.StackLabel]
	case *store.Secret:
		return o.Spec.Labels[store.StackLabel]
	case *store.Config:
		return o.Spec.Labels[store.StackLabel]
	}
	return ""
}

// addChange adds the old and the new value of an attribute if they differ.
func addChange(attributes map[string]string, name, was, is string) {
	if was != is {
		attributes[name+".old"], attributes[name+".new"] = was, is
	}
}

func addServiceChanges(attributes map[string]string, e store.Event) {
	was, ok := e.Old.(*store.Service)
	is, ok2 := e.New.(*store.Service)
	if !ok || !ok2 {
		return
	}
	addChange(attributes, "image", imageOf(was), imageOf(is))
	addChange(attributes, "replicas", replicasOf(was), replicasOf(is))
	addChange(attributes, "primary", cmp.Or(was.Primary.Name, "none"), cmp.Or(is.Primary.Name, "none"))
	if is.ScaledSince(was) && replicasOf(was) != replicasOf(is) {
		attributes["replicas.reason"] = is.Scaling.Reason
	}
	if was.Asleep() != is.Asleep() {
		addChange(attributes, "sleeping", strconv.FormatBool(was.Asleep()), strconv.FormatBool(is.Asleep()))
		if attributes["cause"] = is.WokenBy; is.Asleep() {
			attributes["cause"] = "no use for " + is.Spec.Labels[label.Idle]
		}
	}
	switch from, to := updateStateOf(was), updateStateOf(is); {
	case to == "": // the status of the last update was cleared, for which Docker has no event
	case from == "":
		attributes["updatestate.new"] = to
	default:
		addChange(attributes, "updatestate", from, to)
	}
}

func imageOf(s *store.Service) string {
	if c := s.Spec.TaskTemplate.ContainerSpec; c != nil {
		return c.Image
	}
	return ""
}

func replicasOf(s *store.Service) string {
	if r := s.Spec.Mode.Replicated; r != nil && r.Replicas != nil {
		return strconv.FormatUint(*r.Replicas, 10)
	}
	return ""
}

func updateStateOf(s *store.Service) string {
	if s.UpdateStatus == nil {
		return ""
	}
	return string(s.UpdateStatus.State)
}

func addNodeChanges(attributes map[string]string, e store.Event) {
	was, ok := e.Old.(*store.Node)
	is, ok2 := e.New.(*store.Node)
	if !ok || !ok2 {
		return
	}
	addChange(attributes, "availability", string(was.Spec.Availability), string(is.Spec.Availability))
	addChange(attributes, "role", string(was.Spec.Role), string(is.Spec.Role))
	addChange(attributes, "state", string(was.Status.State), string(is.Status.State))
	addChange(attributes, "reachability", reachabilityOf(was), reachabilityOf(is))
	addChange(attributes, "leader", isLeader(was), isLeader(is))
}

func isLeader(n *store.Node) string {
	return strconv.FormatBool(n.ManagerStatus != nil && n.ManagerStatus.Leader)
}

func reachabilityOf(n *store.Node) string {
	if n.ManagerStatus == nil {
		return ""
	}
	return string(n.ManagerStatus.Reachability)
}
