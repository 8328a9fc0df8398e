package check

import (
	"context"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/store"
)

// input is what a check has read: the tasks of the service with an ID, or all objects of a kind.
type input struct {
	kind store.Kind
	of   string
}

// Tracked returns a check that runs again when one of its inputs changes. observe touches the keys that have yet to be checked.
func Tracked(observe func(store.Event, func(string)), find func(c *Case, key string)) Check {
	readers, inputs := map[input]map[string]bool{}, map[string][]input{}
	return Check{
		Observe: func(e store.Event, touch func(string)) {
			observe(e, touch)
			changed := input{kind: e.Object().Kind()}
			if t, ok := e.Object().(*store.Task); ok {
				changed.of = t.ServiceID
			}
			if len(readers[changed]) > 0 && !e.Unchanged() {
				for key := range readers[changed] {
					touch(key)
				}
				delete(readers, changed) // they return when they are checked
			}
		},
		Find: func(c *Case, key string) {
			for _, in := range inputs[key] {
				delete(readers[in], key)
				if len(readers[in]) == 0 {
					delete(readers, in)
				}
			}
			delete(inputs, key)
			find(c, key)
			c.finish()
			for _, in := range c.inputs {
				if readers[in] == nil {
					readers[in] = map[string]bool{}
				}
				readers[in][key], inputs[key] = true, c.inputs
			}
		},
	}
}

// changesService reports whether an event is about a service that matches before or after it.
func changesService(e store.Event, match func(*store.Service) bool) bool {
	old, was := e.Old.(*store.Service)
	next, is := e.New.(*store.Service)
	return was && match(old) || is && match(next)
}

// Cluster returns a check with one key. The services that match are among its inputs. match may be nil.
func Cluster(match func(*store.Service) bool, find func(*Case)) Check {
	return Tracked(func(e store.Event, touch func(string)) {
		if match != nil && changesService(e, match) {
			touch("")
		}
	}, func(c *Case, _ string) {
		if c.Cluster() == nil {
			c.Reads(store.KindCluster)
			return
		}
		find(c)
	})
}

// EachService returns a check with a key for each service that matches.
func EachService(match func(*store.Service) bool, find func(*Case, *store.Service)) Check {
	k := Tracked(func(e store.Event, touch func(string)) {
		if changesService(e, match) {
			touch(e.Object().Key())
		}
	}, func(c *Case, id string) {
		if s := c.Service(id); s != nil && match(s) {
			find(c, s)
		}
	})
	k.Keys = func(v *store.View) []string { return KeysOf(v.Services()) }
	return k
}

// Remote returns a check that calls ask after the changes that concern it, and evaluates the response together with the state. The calls
// may read all services or tasks, so they take only a small share of the time.
func Remote[T any](concerns func(store.Event) bool, ask func(context.Context, member.Control) (T, error), find func(*Case, T)) Check {
	const idleShare, maxRest = 100, 20 * time.Second
	var response T
	var rested time.Time
	return Check{
		Observe: func(e store.Event, touch func(string)) {
			if concerns(e) && !e.Unchanged() {
				touch("")
			}
		},
		Ask: func(ctx context.Context, c *Case, m member.Control) error {
			if c.Passed(rested) {
				began := time.Now()
				next, err := ask(ctx, m)
				if err != nil {
					return err
				}
				response, rested = next, time.Now().Add(min(idleShare*time.Since(began), maxRest))
			}
			m.Store().View(func(v *store.View) {
				c.View = v
				find(c, response)
				c.finish()
				c.View = nil
			})
			return nil
		},
	}
}
