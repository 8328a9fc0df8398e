package ebpf

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/features"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/overlay/datapath"
)

// Supported returns an error if a kernel that runs the data path cannot run the filter. It does not load the programs.
func Supported() error {
	// These programs came with Linux 5.14, as did the latest feature that the filter needs: to take an entry out of a hash table.
	if err := features.HaveProgramType(ebpf.Syscall); err != nil {
		return fmt.Errorf("network policy with eBPF needs Linux 5.14: %w", err)
	}
	return nil
}

// kernel is the loaded programs and their maps.
type kernel struct {
	objects    *ebpf.Collection
	banks      [2]*bank
	generation uint32
	flows      datapath.Table[flowKey, flow]
	table      conntable.Table
	lost       int // connections of a former table that did not fit
	events     datapath.Table[event, uint64]
	tally      datapath.Table[uint32, tally]
}

// load loads the programs without any rule, with the connections and events that are pinned in dir.
func load(spec *ebpf.CollectionSpec, limit conntable.Limit, stagesPath, dir string) (*kernel, error) {
	if err := limit.Apply(spec, 1); err != nil {
		return nil, err
	}
	stages, err := ebpf.LoadPinnedMap(stagesPath, nil)
	if err != nil {
		return nil, err
	}
	defer stages.Close()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := unpinIncompatible(spec, dir); err != nil {
		return nil, err
	}
	objects, err := ebpf.NewCollectionWithOptions(spec, ebpf.CollectionOptions{
		Maps: ebpf.MapOptions{PinPath: dir}, MapReplacements: map[string]*ebpf.Map{policyMapMeshStages: stages},
	})
	if err != nil {
		return nil, err
	}
	m := objects.Maps
	return &kernel{
		objects: objects,
		banks: [2]*bank{
			newBank(m[policyMapOwners0], m[policyMapRanges0], m[policyMapRules0], m[policyMapGrants0]),
			newBank(m[policyMapOwners1], m[policyMapRanges1], m[policyMapRules1], m[policyMapGrants1]),
		},
		flows:  datapath.NewTable[flowKey, flow]("policy connections", m[policyMapFlows]),
		table:  conntable.Table{Limit: limit, Occupancy: m[policyMapOccupancy], Admission: m[policyMapAdmission], StaleAt: m[policyMapStaleAt]},
		events: datapath.NewTable[event, uint64]("policy events", m[policyMapEvents]),
		tally:  datapath.NewTable[uint32, tally]("policy tally", m[policyMapTally]),
	}, nil
}

// unpinIncompatible gives up the maps of another version. It keeps their connections for takeOver if it can read them. Otherwise the
// caller of the filter tracks open connections again.
func unpinIncompatible(spec *ebpf.CollectionSpec, dir string) error {
	pins, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	// If an earlier process has ended before takeOver, the programs still use the former table.
	unfinished := slices.ContainsFunc(pins, func(pin os.DirEntry) bool { return pin.Name() == formerFlows })
	for _, pin := range pins {
		path := filepath.Join(dir, pin.Name())
		m, err := ebpf.LoadPinnedMap(path, nil)
		if err != nil {
			return err
		}
		switch want := spec.Maps[pin.Name()]; {
		case pin.Name() == formerFlows, want != nil && want.Compatible(m) == nil:
		case pin.Name() == policyMapFlows && readable(m) && !unfinished:
			err = os.Rename(path, filepath.Join(dir, formerFlows))
		default:
			err = m.Unpin()
		}
		if err := errors.Join(err, m.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (k *kernel) active() *bank { return k.banks[k.generation%2] }

// set makes the programs use the content. If not all rules fit they use those that do, since a missing rule allows nothing.
func (k *kernel) set(c content) error {
	safe, err := k.banks[(k.generation+1)%2].set(c)
	if !safe {
		return err
	}
	if err := k.objects.Variables[policyVarState].Set(uint64(k.generation+1)<<32 | uint64(c.ingress)); err != nil {
		return err
	}
	k.generation++
	return err
}
