package overlay

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/meshd/meshd/overlay/link"
)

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
		o.repairs.add("interface")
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
