package dispatcher

import (
	"sync"

	"github.com/meshd/meshd/internal/tick"
)

// taskWaiters are requests that wait for changes of a task.
type taskWaiters struct {
	mu      sync.Mutex
	waiting map[chan struct{}]string // task IDs
}

// add returns a channel that receives a value after each change of a task, until the caller calls
// remove.
func (w *taskWaiters) add(task string) (changed <-chan struct{}, remove func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting == nil {
		w.waiting = map[chan struct{}]string{}
	}
	c := make(chan struct{}, 1)
	w.waiting[c] = task
	return c, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiting, c)
	}
}

// wake wakes the requests that wait for tasks for which changed returns true.
func (w *taskWaiters) wake(changed func(task string) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c, task := range w.waiting {
		if changed(task) {
			tick.Wake(c)
		}
	}
}
