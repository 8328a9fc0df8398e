package alerts

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/features/alerts/send"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// poll is the interval of looks at what causes no event here: deliveries and the leader.
	poll = 2 * time.Second
	// The pause after a failed attempt doubles within these limits.
	minBackoff, maxBackoff = 5 * time.Second, 5 * time.Minute
	// logsTimeout limits the search for the last logLines of all problems in a message.
	logsTimeout = 5 * time.Second
	logLines    = 5
)

// loop follows the list for all channels. Each delivery has a goroutine of its own, so that a slow channel delays no other.
type loop struct {
	Config
	proposer store.Proposer
	settled  time.Time

	deliveries sync.WaitGroup
	busy       sync.Map // the IDs of the channels with a delivery
	// changed is set if something has happened since the last round. Otherwise the next one is at wake.
	changed bool
	wake    time.Time
}

// runLoop works until ctx is done. It sends only heartbeats before settled.
func runLoop(ctx context.Context, cfg Config, p store.Proposer, settled time.Time) {
	l := &loop{Config: cfg, proposer: p, settled: settled}
	defer l.deliveries.Wait()
	_ = control.Run(ctx, cfg.Store, cfg.Log.With("loop", "messages"), l) // always nil
}

// Reset implements control.Loop.
func (l *loop) Reset(*store.View) { l.changed = true }

// Observe implements control.Loop.
func (l *loop) Observe(e store.Event) {
	switch e.Object().(type) {
	case *store.Channel, *store.Problem, *store.Silence, *store.Deploy:
		l.changed = true
	}
}

// Round implements control.Loop.
func (l *loop) Round(ctx context.Context) (_ time.Time, err error) {
	if l.changed || !l.wake.IsZero() && !time.Now().Before(l.wake) {
		l.wake = time.Time{}
		for _, ch := range channelsOf(l.Store) {
			err = errors.Join(err, l.serve(ctx, ch.ID))
		}
		l.changed = err != nil
	}
	return l.wake, err
}

// serve updates the notices of a channel, and starts a delivery if one is due.
func (l *loop) serve(ctx context.Context, id string) error {
	_, busy := l.busy.Load(id)
	var deliver func()
	err := store.TransactOnce(ctx, l.Store, l.proposer, func(tx *store.Tx) error {
		old := tx.Channel(id)
		if old == nil {
			return nil
		}
		o := newOutbox(&check.Case{View: tx.View, Now: time.Now().UTC(), Again: l.wake}, *old, l.settled)
		if old.Heartbeat == 0 {
			if o.track(); old.Deploys {
				o.trackDeploys()
			}
		}
		if o.Passed(old.Next) {
			if busy {
				o.Passed(o.Now.Add(poll))
			} else if m := o.compose(); len(m.Items) > 0 || old.Heartbeat > 0 {
				o.ch.Attempts++
				o.ch.Next = o.Now.Add(backoff(o.ch))
				deliver = func() { l.deliver(ctx, o.ch, m, o.open) }
			}
		}
		if l.wake = o.Again; !reflect.DeepEqual(old, o.ch) {
			tx.Update(o.ch)
		}
		return nil
	})
	if err == nil && deliver != nil {
		l.busy.Store(id, true)
		l.deliveries.Go(deliver)
	}
	return err
}

func backoff(ch *store.Channel) time.Duration {
	return tick.Backoff{Min: minBackoff, Max: min(maxBackoff, cmp.Or(ch.Heartbeat, maxBackoff))}.Delay(ch.Attempts)
}

// deliver makes one attempt. The channel stays busy until the result is stored.
func (l *loop) deliver(ctx context.Context, ch *store.Channel, m send.Message, open map[string]*store.Problem) {
	defer l.busy.Delete(ch.ID)
	if ch.Logs {
		l.addLines(ctx, m.Items, open)
	}
	pause, err := l.attempt(ctx, ch, m)
	if err != nil && ctx.Err() == nil {
		l.Log.Warn("message not delivered, will retry", "channel", ch.Name, "error", err)
	}
	now := time.Now().UTC()
	record := func(tx *store.Tx) error {
		if tx.Channel(ch.ID) == nil {
			return nil
		}
		next := *tx.Channel(ch.ID)
		if err == nil {
			next.Notices, next.Sent, next.Next = delivered(next.Notices, m, now), now, now.Add(max(pause, ch.Heartbeat))
			next.Attempts, next.Failing, next.Error = 0, time.Time{}, ""
		} else {
			next.Failing, next.Error = cmp.Or(next.Failing, now), shorten(err.Error())
			next.Next = now.Add(max(pause, backoff(ch), send.RetryAfter(err)))
		}
		tx.Update(&next)
		return nil
	}
	for ctx.Err() == nil && store.Transact(ctx, l.Store, l.proposer, record) != nil {
		tick.Sleep(ctx, poll)
	}
}

func (l *loop) attempt(ctx context.Context, ch *store.Channel, m send.Message) (pause time.Duration, _ error) {
	switch target, err := l.Open(ch.URL); {
	case err != nil:
		return 0, err
	case ch.Heartbeat > 0:
		return target.Pause(), target.Ping(ctx)
	default:
		return target.Pause(), target.Send(ctx, m)
	}
}

// addLines adds the last lines of the tasks that have exited. A message goes out without those that cannot be read.
func (l *loop) addLines(ctx context.Context, items []send.Item, open map[string]*store.Problem) {
	ctx, cancel := context.WithTimeout(ctx, logsTimeout)
	defer cancel()
	byTask := map[string]*send.Item{}
	choose := func(v *store.View) (tasks []*store.Task) {
		for i, it := range items {
			if p := open[it.Problem]; p != nil && p.Logs && v.Task(p.Task) != nil {
				tasks, byTask[p.Task] = append(tasks, v.Task(p.Task)), &items[i]
			}
		}
		return tasks
	}
	_ = logs.Collector{Store: l.Store, Nodes: l.Nodes}.Collect(ctx, choose, logs.Options{Stdout: true, Stderr: true, Tail: logLines}, func(m logs.Message) error {
		if it := byTask[m.Task.ID]; m.Err == nil && len(it.Lines) <= logLines {
			it.Lines = append(it.Lines, shorten(strings.TrimRight(string(m.Line.Data), "\r\n")))
		}
		return nil
	})
}
