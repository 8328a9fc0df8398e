package journal

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/meshd/meshd/orchestrator/store"
)

// addressEntries returns the event of a floating address that was created, moved, changed by a user, or removed.
func addressEntries(e store.Event, index uint64, at time.Time) []Entry {
	a, ok := e.Object().(*store.Address)
	if !ok || a.Pending {
		return nil
	}
	action, attributes := events.Action(e.Action), map[string]string{"name": a.Key()}
	switch old, _ := e.Old.(*store.Address); {
	case e.New == nil:
	case old == nil || old.Pending:
		action, attributes["to"] = events.ActionCreate, a.Last.Node
	case old.Last.Node != a.Last.Node:
		action, attributes["from"], attributes["to"], attributes["reason"] = "move", old.Last.Node, a.Last.Node, a.Reason
	case old.Witness == a.Witness && old.HookTimeout == a.HookTimeout && slices.Equal(old.Constraints, a.Constraints):
		return nil
	}
	return []Entry{{Index: index, Message: events.Message{
		Type: "address", Action: action, Actor: events.Actor{ID: a.Key(), Attributes: attributes}, Scope: Scope, Time: at.Unix(), TimeNano: at.UnixNano(),
	}}}
}
