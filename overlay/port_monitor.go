package overlay

import (
	"errors"
	"log/slog"
	"time"

	"github.com/meshd/meshd/meshd/base/tick"
)

const (
	// maxUnused is how long an interface may stay in the node's namespace. The engine moves it into
	// the container within a second, or within minutes on an overloaded machine. An interface that
	// came back belongs to a container that ended while the driver could not be called.
	maxUnused = 10 * time.Minute
	// firstPause and maxPause bound the backoff before restoring an interface that its container deletes repeatedly.
	firstPause, maxPause = 500 * time.Millisecond, time.Minute
	// resetPause is how long after its pause an interface must have stayed for the next repair to be immediate.
	resetPause = time.Minute
)

// portMonitor restores interfaces that were deleted under running containers, and removes
// those that no container uses.
type portMonitor struct {
	// attached are the interfaces that were in containers at the last reconcile, by ID.
	attached map[string]port
	// unused is since when an interface has been in the node's namespace, by ID.
	unused map[string]time.Time
	// pauses are those of interfaces that were restored recently, by ID.
	pauses map[string]pause
}

// pause limits how often an interface is restored.
type pause struct {
	backoff tick.Backoff
	until   time.Time
}

// removeUnused removes the interfaces that no container uses.
func (m *portMonitor) removeUnused(k kernel, log *slog.Logger, now time.Time) error {
	ports, err := k.ports()
	if err != nil {
		return err
	}
	unused := map[string]time.Time{}
	var errs []error
	for _, p := range ports {
		if !p.unused {
			continue
		}
		since, known := m.unused[p.ID]
		if !known {
			since = now
		}
		if now.Sub(since) < maxUnused {
			unused[p.ID] = since
			continue
		}
		log.Warn("removing an unused container interface", "id", p.ID, "task", p.TaskID)
		errs = append(errs, k.removePort(p.ID))
	}
	m.unused = unused
	return errors.Join(errs...)
}

// remember records which of the existing interfaces are in containers.
func (m *portMonitor) remember(ports []port) {
	if m.attached == nil {
		m.attached = map[string]port{}
	}
	for _, p := range ports {
		if !p.unused && p.nsid >= 0 {
			m.attached[p.ID] = p
		}
	}
}

// missing returns the interfaces that were deleted under running containers and are to be restored now.
func (m *portMonitor) missing(ports []port, now time.Time) (missing []port) {
	for _, p := range ports {
		delete(m.attached, p.ID)
	}
	for id, p := range m.attached { // missing, but not detached
		if !now.Before(m.pauses[id].until) {
			missing = append(missing, p)
		}
	}
	m.remember(ports)
	for id, p := range m.pauses {
		if _, there := m.attached[id]; !there || now.Sub(p.until) > resetPause {
			delete(m.pauses, id)
		}
	}
	return missing
}

// startPause delays the next repair of an interface, longer each time.
func (m *portMonitor) startPause(id string, now time.Time) {
	if m.pauses == nil {
		m.pauses = map[string]pause{}
	}
	p, known := m.pauses[id]
	if !known {
		p.backoff = tick.Backoff{Min: firstPause, Max: maxPause}
	}
	p.until = now.Add(p.backoff.Next())
	m.pauses[id] = p
}

// untilNext returns the time until the first pause ends, or most if that is less.
func (m *portMonitor) untilNext(now time.Time, most time.Duration) time.Duration {
	for _, p := range m.pauses {
		if left := p.until.Sub(now); left > 0 {
			most = min(most, left)
		}
	}
	return most
}
