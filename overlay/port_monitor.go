package overlay

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/link"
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

// restoredPort is an interface that exists again, and the namespace of the container that it is for.
type restoredPort struct {
	port
	namespace *os.File
}

// restorePorts restores interfaces that were deleted under running containers. As with Attach, a
// container gets its interface only after the kernel has what restricts it. o.mu is held.
func (o *Overlay) restorePorts(now time.Time) error {
	s := o.desired()
	host, err := o.host(s, false)
	if err != nil {
		return err
	}
	created, err := o.recreatePorts(s, host, now)
	if len(created) == 0 {
		return err
	}
	errs := []error{err}
	incomplete := o.reconcileOnce(true, false)
	for _, p := range created {
		if incomplete != nil && !o.works(p.ID) {
			err = incomplete
		} else {
			err = o.kernel.enterPort(p.Attachment, p.namespace, p.defaultRoutes(s))
		}
		for _, own := range p.Addrs {
			if err == nil && s.relays(p.VNI) {
				err = link.RouteGroups(p.namespace, own.Addr())
			}
		}
		_ = p.namespace.Close()
		if err != nil {
			errs = append(errs, p.notRestored(err), o.kernel.removePort(p.ID))
			continue
		}
		o.repairs.Add("interface")
		o.cfg.Logger.Warn("restored a container interface that another program deleted", "interface", link.HostName(p.ID), "task", p.TaskID,
			"addresses", p.Addrs, "pause", o.ports.pauses[p.ID].until.Sub(now))
	}
	return errors.Join(errs...)
}

// recreatePorts creates the missing interfaces, with both ends on the node. The caller must close the namespaces.
func (o *Overlay) recreatePorts(s State, host hostInfo, now time.Time) (created []restoredPort, err error) {
	var errs []error
	for _, p := range o.ports.missing(host.ports, now) {
		namespace, err := o.kernel.namespace(p.nsid)
		if err != nil {
			errs = append(errs, p.notRestored(err))
			continue
		}
		if namespace == nil { // the container has ended
			delete(o.ports.attached, p.ID)
			continue
		}
		o.ports.startPause(p.ID, now) // also if this fails: the container may cause that, and a removed interface wakes Run
		if err := o.kernel.addPort(p.Attachment, attachmentMTU(s, host, p.Attachment)); err != nil {
			errs = append(errs, p.notRestored(err), namespace.Close())
			continue
		}
		created = append(created, restoredPort{p, namespace})
	}
	return created, errors.Join(errs...)
}

func (p port) notRestored(err error) error {
	return fmt.Errorf("restore the interface of %s: %w", p.TaskID, err)
}
