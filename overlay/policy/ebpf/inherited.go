package ebpf

import (
	"path/filepath"

	"github.com/cilium/ebpf"
)

// Inherited reports whether an earlier process has left a table of connections that this filter will use.
func (f *Filter) Inherited() bool {
	flows, err := ebpf.LoadPinnedMap(filepath.Join(f.dir(), policyMapFlows), nil)
	if err != nil {
		return false
	}
	defer flows.Close()
	spec, err := f.spec()
	return err == nil && spec.Maps[policyMapFlows].Compatible(flows) == nil
}
