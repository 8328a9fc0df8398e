package judge

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/orchestrator/store"
)

// underWay is how long a finding must last if a deploy, a drain or a restart of meshd also causes it for a moment.
const underWay = 30 * time.Second

// input is what a judgement has read: the tasks of the service with an ID, or all objects of a kind.
type input struct {
	kind store.Kind
	of   string
}

// inquiry is a Case that records its inputs. A change of one of them repeats it, and other changes cost nothing.
type inquiry struct {
	*Case
	inputs []input
	found  []*Finding
}

func (q *inquiry) reads(kinds ...store.Kind) {
	for _, k := range kinds {
		q.inputs = append(q.inputs, input{kind: k})
	}
}

func (q *inquiry) readsTasks(s *store.Service) {
	q.inputs = append(q.inputs, input{store.KindTask, s.ID})
}

// warn adds a warning, which the caller may still change. Its Item is the reason.
func (q *inquiry) warn(of store.Subject, check, reason, cause, advice string) *Finding {
	f := &Finding{Item: reason, Problem: store.Problem{Subject: of, Check: check, Reason: reason, Severity: store.SeverityWarning, Cause: cause, Advice: advice}}
	q.found = append(q.found, f)
	return f
}

// note is like warn, for what is only advice.
func (q *inquiry) note(of store.Subject, check, reason, cause, advice string) *Finding {
	f := q.warn(of, check, reason, cause, advice)
	f.Severity = store.SeverityNote
	return f
}

func (f *Finding) id() string { return ID(f.Subject.Kind, f.Subject.ID, f.Check, f.Item) }

// finish reports the findings. Of those with the same ID, the most urgent one also tells the causes of the next few.
func (q *inquiry) finish() {
	const named = 3
	slices.SortStableFunc(q.found, func(a, b *Finding) int {
		return cmp.Or(b.Severity.Rank()-a.Severity.Rank(), cmp.Compare(a.Cause, b.Cause))
	})
	causes := map[string][]string{}
	for _, f := range q.found {
		causes[f.id()] = append(causes[f.id()], f.Cause)
	}
	for _, f := range q.found {
		if all := slices.Compact(causes[f.id()]); all != nil {
			delete(causes, f.id())
			f.Cause = phrase.Some(all, named)
			q.Report(*f)
		}
	}
}

// tracked returns a judge that repeats a judgement when one of its inputs changes. observe touches the keys that have yet to be judged.
func tracked(observe func(store.Event, func(string)), find func(q *inquiry, key string)) Judge {
	readers, inputs := map[input]map[string]bool{}, map[string][]input{}
	return Judge{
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
				delete(readers, changed) // they return when they are judged
			}
		},
		Find: func(c *Case, key string) {
			for _, in := range inputs[key] {
				if delete(readers[in], key); len(readers[in]) == 0 {
					delete(readers, in)
				}
			}
			delete(inputs, key)
			q := &inquiry{Case: c}
			find(q, key)
			q.finish()
			for _, in := range q.inputs {
				if readers[in] == nil {
					readers[in] = map[string]bool{}
				}
				readers[in][key], inputs[key] = true, q.inputs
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

// wholeTopic returns a judge with one key. The services that match are among its inputs. match may be nil.
func wholeTopic(match func(*store.Service) bool, find func(*inquiry)) Judge {
	return tracked(func(e store.Event, touch func(string)) {
		if match != nil && changesService(e, match) {
			touch("")
		}
	}, func(q *inquiry, _ string) {
		if q.Cluster() == nil {
			q.reads(store.KindCluster)
			return
		}
		find(q)
	})
}

// eachService returns a judge with a key for each service that matches.
func eachService(match func(*store.Service) bool, find func(*inquiry, *store.Service)) Judge {
	j := tracked(func(e store.Event, touch func(string)) {
		if changesService(e, match) {
			touch(e.Object().Key())
		}
	}, func(q *inquiry, id string) {
		if s := q.Service(id); s != nil && match(s) {
			find(q, s)
		}
	})
	j.Keys = func(v *store.View) []string { return keysOf(v.Services()) }
	return j
}

// anyDown returns the causes of a finding that the loss of any of some nodes would explain.
func anyDown(nodeIDs ...string) (ids []string) {
	for _, id := range nodeIDs {
		ids = append(ids, NodeDown(id))
	}
	return ids
}

// guardAdvice replaces the advice that contains a name with shell syntax. Nodes choose their own names and those of their volumes.
func (q *inquiry) guardAdvice() {
	if len(q.found) == 0 {
		return
	}
	names := []string{"`"}
	for _, n := range q.Nodes() {
		names = append(names, n.Hostname())
	}
	for _, c := range q.Volumes() {
		names = append(names, c.Name, c.Hostname)
	}
	for _, r := range q.Repositories() {
		names = append(names, r.Volume)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" || plainName.MatchString(name) })
	for _, f := range q.found {
		if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(f.Advice, name) }) {
			f.Advice = "a node or a volume has a name that is not safe in a command: see `meshctl node ls` and `meshctl volume ls --all-nodes`"
		}
	}
}
