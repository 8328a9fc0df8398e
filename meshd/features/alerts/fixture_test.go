package alerts

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/meshd/features/alerts/send"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

const (
	second, minute, hour = time.Second, time.Minute, time.Hour
	warning, broken      = store.SeverityWarning, store.SeverityError
)

// world is a cluster in virtual time. Its channel ops has the defaults.
type world struct {
	*testing.T
	store    *store.Store
	proposer *storetest.Proposer
	inboxes  sync.Map
	ops      *inbox
	began    time.Time
	depose   func()
}

func simulate(t *testing.T, fn func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, began: time.Now(), depose: func() {}}
		w.store, w.proposer = storetest.New()
		w.save(&store.Cluster{Level: store.Capability})
		w.ops = w.channel(store.Channel{Name: "ops"})
		w.elect()
		defer func() { w.depose() }()
		fn(w)
	})
}

// elect replaces the leader.
func (w *world) elect() { w.electAfter(0) }

func (w *world) electAfter(settle time.Duration) {
	w.depose()
	cfg := Config{Store: w.store, Nodes: w, Log: slog.New(slog.DiscardHandler), Open: func(url string) (Target, error) {
		b, _ := w.inboxes.Load(url)
		return b.(*inbox), nil
	}}
	ctx, cancel := context.WithCancel(w.Context())
	var term sync.WaitGroup
	term.Go(func() { runLoop(ctx, cfg, w.proposer, time.Now().Add(settle)) })
	w.depose = func() { cancel(); term.Wait() }
	synctest.Wait()
}

func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	mux, rec := http.NewServeMux(), httptest.NewRecorder()
	logs.Register(mux, w)
	mux.ServeHTTP(rec, r)
	return rec.Result(), nil
}

func (w *world) Logs(_ context.Context, task string, _ logs.Options, line func(logs.Line) error) error {
	return line(logs.Line{Data: []byte("panic in " + task + "\n")})
}

func (w *world) do(fn func(*store.Tx)) {
	storetest.Do(w, w.store, w.proposer, fn)
	synctest.Wait()
}

func (w *world) save(o store.Object) { w.do(func(tx *store.Tx) { tx.Save(o) }) }
func (w *world) close(id string)     { w.do(func(tx *store.Tx) { tx.Remove(tx.Problem(id)) }) }

func (w *world) open(id string, s store.Severity) {
	w.save(&store.Problem{ID: id, Severity: s, Cause: id + " fails", Since: time.Now()})
}

// at waits until a time after the beginning.
func (w *world) at(d time.Duration) {
	time.Sleep(time.Until(w.began.Add(d)))
	synctest.Wait()
}

func (w *world) channel(c store.Channel) *inbox {
	b := &inbox{w: w}
	c.ID, c.URL = c.Name, c.Name
	w.inboxes.Store(c.URL, b)
	w.save(&c)
	return b
}

func (w *world) stored() (c *store.Channel) {
	w.store.View(func(v *store.View) { c = v.Channel("ops") })
	return c
}

// inbox is a channel. It responds after a delay, so a message may arrive although its sender does not learn of that.
type inbox struct {
	w        *world
	mu       sync.Mutex
	err      error
	delay    time.Duration
	got      []send.Message
	attempts []time.Duration
}

func (b *inbox) set(err error, delay time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err, b.delay = err, delay
}

func (b *inbox) Pause() time.Duration           { return 3 * second }
func (b *inbox) Ping(ctx context.Context) error { return b.Send(ctx, send.Message{Time: time.Now()}) }

func (b *inbox) Send(ctx context.Context, m send.Message) error {
	b.mu.Lock()
	err, delay := b.err, b.delay
	if b.attempts = append(b.attempts, time.Since(b.w.began)); err == nil {
		b.got = append(b.got, m)
	}
	b.mu.Unlock()
	select {
	case <-time.After(delay):
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// want checks the times and the items of all messages so far.
func (b *inbox) want(want ...string) {
	b.w.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	var got []string
	for _, m := range b.got {
		words := []string{fmt.Sprint(m.Time.Sub(b.w.began))}
		for _, it := range m.Items {
			words = append(append(words, it.Event, it.Problem+it.Reason), it.Lines...)
		}
		got = append(got, strings.Join(words, " "))
	}
	if !slices.Equal(got, want) {
		b.w.Fatalf("got %q, want %q", got, want)
	}
}
