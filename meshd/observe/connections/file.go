package connections

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"golang.org/x/time/rate"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
)

// A new entry is written at once, but with savePause between two writes. Times and counts wait for tidyInterval.
const savePause, tidyInterval = 5 * time.Second, 10 * time.Minute

// saved is the content of the file.
type saved struct {
	Learned, Denied []Entry
	Lost            time.Time
}

// Open returns the record in a file, which need not exist. A damaged file counts as a gap in the record.
func Open(path string, log *slog.Logger) *Recorder {
	r := &Recorder{path: path, log: log, wake: tick.NewDemand(), counters: Counters{Denied: map[Series]uint64{}}}
	var s saved
	err := durable.ReadJSON(path, &s)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Warn("cannot read the record of connections, starting a new one", "file", path, "error", err)
		s = saved{Lost: wallClock()}
	}
	r.restore(s)
	return r
}

func (r *Recorder) restore(s saved) {
	r.learned, r.denied, r.lost = newTable(learnedLimits), newTable(deniedLimits), s.Lost
	r.changed = false
	for _, e := range s.Learned {
		r.learned.insert(e)
	}
	for _, e := range s.Denied {
		r.denied.insert(e)
	}
}

// touch marks the file as out of date. The caller holds r.mu.
func (r *Recorder) touch(urgent bool) {
	r.changed = true
	if urgent {
		r.wake.Wake()
	}
}

// Start writes the file and removes old entries, in the background and only while there are entries.
func (r *Recorder) Start(ctx context.Context) (stop func()) {
	if !r.empty() {
		r.wake.Wake()
	}
	return r.wake.Start(ctx, r.saveWhileUsed)
}

func (r *Recorder) saveWhileUsed(ctx context.Context) {
	tidy := time.After(tick.Next(tidyInterval))
	warn := rate.Sometimes{Interval: time.Hour}
	for {
		err := r.Save()
		if err != nil {
			warn.Do(func() { r.log.Warn("cannot save the record of connections", "error", err) })
		}
		if !tick.Sleep(ctx, savePause) || err == nil && r.empty() {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-r.wake.C:
		case <-tidy:
			tidy = time.After(tick.Next(tidyInterval))
			r.expire()
		}
	}
}

func (r *Recorder) empty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.learned.rows)+len(r.denied.rows) == 0 && r.lost.IsZero()
}

func (r *Recorder) expire() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range []*table{r.learned, r.denied} {
		before := len(t.rows)
		t.expire(wallClock())
		r.changed = r.changed || len(t.rows) < before
	}
	if time.Since(r.lost) > learnedLimits.age {
		r.lost = time.Time{}
	}
}

// Save writes the file if it is out of date. After an error, the Recorder tries again.
func (r *Recorder) Save() error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.mu.Lock()
	if !r.changed {
		r.mu.Unlock()
		return nil
	}
	s := saved{r.learned.since(time.Time{}), r.denied.since(time.Time{}), r.lost}
	r.changed = false
	r.mu.Unlock()
	err := durable.WriteJSON(r.path, s)
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.touch(true)
	}
	return err
}

// Erase removes all entries and the file.
func (r *Recorder) Erase() error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.restore(saved{})
	return os.RemoveAll(r.path)
}
