package journal

import (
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
		out = append(out, Entry{index, events.Message{
			Type: events.VolumeEventType, Action: events.Action(op.Action), Actor: events.Actor{ID: name, Attributes: a},
			Scope: Scope, Time: at.Unix(), TimeNano: at.UnixNano(),
		}})
	}
	return out
}
