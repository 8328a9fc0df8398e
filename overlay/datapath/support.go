package datapath

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/features"
	"github.com/cilium/ebpf/rlimit"
)

// Supported returns an error that names the eBPF features which the overlay and the load balancer need and this
// kernel lacks. Without the privilege to test them, the error is os.ErrPermission.
func Supported() error {
	var errs []error
	for _, t := range []ebpf.ProgramType{ebpf.SchedCLS, ebpf.CGroupSockAddr} {
		if err := features.HaveProgramType(t); err != nil {
			errs = append(errs, fmt.Errorf("programs of type %v: %w", t, err))
		}
	}
	for _, t := range []ebpf.MapType{ebpf.Hash, ebpf.LRUHash, ebpf.LPMTrie, ebpf.ProgramArray, ebpf.PerCPUArray} {
		if err := features.HaveMapType(t); err != nil {
			errs = append(errs, fmt.Errorf("maps of type %v: %w", t, err))
		}
	}
	for _, f := range []asm.BuiltinFunc{asm.FnRedirectPeer, asm.FnRedirectNeigh, asm.FnSkbSetTunnelKey, asm.FnFibLookup} {
		if err := features.HaveProgramHelper(ebpf.SchedCLS, f); err != nil {
			errs = append(errs, fmt.Errorf("helper %v: %w", f, err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return tryPrograms()
}

// tryPrograms loads the programs with small maps, so that the kernel verifies them, and removes them.
// Verifiers differ in what they accept, and not every missing helper can be detected otherwise.
func tryPrograms() error {
	if err := rlimit.RemoveMemlock(); err != nil {
		return fmt.Errorf("allow memory for maps: %w", err)
	}
	spec, err := loadOverlay()
	if err != nil {
		return err
	}
	for _, m := range spec.Maps {
		m.Pinning, m.MaxEntries = ebpf.PinNone, min(m.MaxEntries, trialEntries)
	}
	all, err := ebpf.NewCollection(spec)
	if err != nil {
		return fmt.Errorf("load programs: %w", err)
	}
	all.Close()
	return nil
}

// trialEntries is the largest size of the maps for a test.
const trialEntries = 64
