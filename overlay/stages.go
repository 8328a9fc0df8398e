package overlay

import (
	"errors"
	"fmt"
	"slices"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/object"
)

// SetPolicyStages passes all packets from and to containers through the eBPF programs with these file descriptors, also after this
// process has ended; see datapath/bpf/hook.h. It is idempotent, and requires DriverEBPF.
func (o *Overlay) SetPolicyStages(out, in int) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	k, ok := o.kernel.(*linuxKernel)
	if !ok || k.EBPF == nil {
		return errors.ErrUnsupported
	}
	if err := k.EBPF.PutPolicy(out, in); err != nil {
		return err
	}
	// The hooks come first, so that the stages see both directions of each connection. If one fails, the rest is enforced nevertheless.
	k.filtered = true
	err := o.hookStack()
	return errors.Join(err, k.EBPF.RequirePolicy(true))
}

// ClearPolicyStages undoes SetPolicyStages, also that of an earlier process.
func (o *Overlay) ClearPolicyStages() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	k, ok := o.kernel.(*linuxKernel)
	if !ok || k.EBPF == nil {
		return nil
	}
	if err := k.EBPF.RequirePolicy(false); err != nil {
		return err
	}
	hooked := k.filtered && o.current != nil
	k.filtered = false
	if hooked {
		_ = o.reconcile(false) // Run retries and reports. A hook that is left passes all packets.
	}
	return k.EBPF.DeletePolicy()
}

// hookStack attaches datapath.Stack to all containers. Failures of other objects do not count. o.mu is held.
func (o *Overlay) hookStack() error {
	if o.current == nil || o.stackHooked() { // before the first reading, adopt follows
		return nil
	}
	if err := o.reconcile(false); err != nil && !o.stackHooked() {
		return fmt.Errorf("filter packets from the node to containers: %w", err)
	}
	return nil
}

func (o *Overlay) stackHooked() bool {
	ports, err := o.kernel.ports()
	return err == nil && !slices.ContainsFunc(ports, func(p port) bool { return o.current[stackHook(p)] == nil })
}

func stackHook(p port) object.Hook {
	return object.Hook{Hook: datapath.Hook{Program: datapath.Stack, Ifindex: p.ifindex}}
}
