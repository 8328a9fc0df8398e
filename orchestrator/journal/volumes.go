package journal

import (
	"strings"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/meshd/meshd/orchestrator/store"
)

// volumeEntries returns an event for each volume of an operation that has entered a phase. Its action is that of the operation.
func volumeEntries(e store.Event, index uint64, at time.Time) (out []Entry) {
	op, ok := e.New.(*store.VolumeOp)
	if old, _ := e.Old.(*store.VolumeOp); !ok || old != nil && old.Phase == op.Phase {
		return nil
	}
	if op.Cause == store.BySchedule && !op.Ended() { // regular backups would soon push all other events out
		return nil
	}
	for _, name := range op.Volumes {
		a := map[string]string{"name": name, "operation": op.ID, "phase": string(op.Phase)}
		for key, value := range map[string]string{"service": op.Service, "from": op.From, "to": op.To, "error": op.Error} {
			if value != "" {
				a[key] = value
			}
		}
		out = append(out, volumeEntry(events.Action(op.Action), a, index, at))
	}
	return out
}

// lossEntries returns an event if the data of a service has gone missing, is back, or is no longer waited for.
func lossEntries(e store.Event, index uint64, at time.Time) []Entry {
	old, _ := e.Old.(*store.Volume)
	var action events.Action
	switch next, _ := e.New.(*store.Volume); {
	case old == nil || len(old.Services) == 0:
		return nil
	case next == nil, next.Released, next.Appeared.After(old.Appeared):
		action = "forget"
	case next.Missing && !old.Missing:
		action = "missing"
	case old.Missing && !next.Missing && !next.Stale && old.Mark.Matches(next.Mark):
		action = "found"
	default:
		return nil
	}
	return []Entry{volumeEntry(action, map[string]string{"name": old.Name, "node": old.NodeID, "service": strings.Join(old.Services, ",")}, index, at)}
}

func volumeEntry(action events.Action, attributes map[string]string, index uint64, at time.Time) Entry {
	return Entry{Index: index, Message: events.Message{
		Type: events.VolumeEventType, Action: action, Actor: events.Actor{ID: attributes["name"], Attributes: attributes},
		Scope: Scope, Time: at.Unix(), TimeNano: at.UnixNano(),
	}}
}
