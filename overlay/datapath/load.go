package datapath

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// Load loads the programs, with the maps that are pinned in dir or new ones, and replaces the programs of an
// earlier process wherever they are attached. dir must be on a bpffs, see Mount.
func Load(dir string) (*Datapath, error) {
	d := &Datapath{dir: dir}
	err := d.loadObjects()
	if errors.Is(err, ebpf.ErrMapIncompatible) {
		// The maps have the layout of another version, whose programs keep them until they are replaced. Our programs
		// start with empty maps, because losing some packets until they are filled is better than misreading the old
		// ones.
		if err = d.unpinMaps(); err == nil {
			err = d.loadObjects()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("load data path in %s: %w", dir, verifierDetail(err))
	}
	d.Ifaces = Table[uint32, Iface]{"ifaces", d.obj.MeshIfaces}
	d.Endpoints.CachedTable = cached(Table[EndpointKey, Endpoint]{"endpoints", d.obj.MeshEndpoints})
	d.Endpoints.more = Table[moreEndpointKey, Endpoint]{"endpoints", d.obj.MeshMoreEndpoints}
	d.Subnets = Table[SubnetKey, uint32]{"subnets", d.obj.MeshSubnets}
	d.Ranges = Table[RangeKey, Endpoint]{"ranges", d.obj.MeshRanges}
	d.Peers = Table[Addr, uint32]{"peers", d.obj.MeshPeers}
	d.Scrubbed = Table[uint32, uint32]{"scrubbed", d.obj.MeshScrubbed}
	d.Direct = Table[Addr, uint32]{"direct", d.obj.MeshDirect}
	d.OnLink = Table[Addr, OnLink]{"onlink", d.obj.MeshOnlink}
	d.Answers = Table[Addr, uint64]{"answers", d.obj.MeshAnswers}
	d.Encrypted = cached(Table[uint32, uint32]{"encrypted", d.obj.MeshEncrypted})
	d.Ciphers = Table[Addr, Cipher]{"ciphers", d.obj.MeshCiphers}
	d.Inside = Table[Addr, Addr]{"inside", d.obj.MeshInside}
	d.Self = Table[uint32, Self]{"self", d.obj.MeshSelf}
	d.Source = Table[uint32, Addr]{"source", d.obj.MeshSource}
	d.MTU = Table[uint32, uint32]{"mtu", d.obj.MeshMtu}
	d.Switches = Table[uint32, uint32]{"switches", d.obj.MeshSwitches}
	d.Settings = Table[uint32, Settings]{"settings", d.obj.MeshConfig}
	if err := d.takeOver(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Datapath) loadObjects() error {
	spec, err := loadOverlay()
	if err != nil {
		return err
	}
	spec.Maps[HooksName].Pinning = ebpf.PinByName // not in its header, which other programs share
	// Pinned maps may be larger than ours. They stay so until the next boot, since packets are lost while a new map is filled.
	for _, name := range []string{overlayMapMeshEndpoints, overlayMapMeshEncrypted, overlayMapMeshSenders} {
		if m, err := ebpf.LoadPinnedMap(filepath.Join(d.dir, name), nil); err == nil {
			spec.Maps[name].MaxEntries = max(spec.Maps[name].MaxEntries, m.MaxEntries())
			_ = m.Close() // only a descriptor
		}
	}
	return spec.LoadAndAssign(&d.obj, &ebpf.CollectionOptions{Maps: ebpf.MapOptions{PinPath: d.dir}})
}

// takeOver replaces the programs of an earlier process. The stages come first, since the guard
// programs of both versions may call them.
func (d *Datapath) takeOver() error {
	for _, slot := range Slots() {
		if err := d.PutSlot(slot); err != nil {
			return err
		}
	}
	_, err := d.Attached()
	return err
}

func (d *Datapath) unpinMaps() error {
	spec, err := loadOverlay()
	if err != nil {
		return err
	}
	for name := range spec.Maps {
		// These are the interface between the stages, and their layout does not change. Policy stays in force through them.
		switch name {
		case HooksName, overlayMapMeshRequired, overlayMapMeshDelivery:
			continue
		}
		if err := os.Remove(filepath.Join(d.dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

func verifierDetail(err error) error {
	if ve, ok := errors.AsType[*ebpf.VerifierError](err); ok {
		return fmt.Errorf("%w\n%+v", err, ve) //nolint:errorlint // its whole log
	}
	return err
}

// Mount mounts a bpffs on dir unless it is one. Not every distribution mounts /sys/fs/bpf, and other programs
// do not use a separate mount.
func Mount(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if fs.Type == unix.BPF_FS_MAGIC {
		return nil
	}
	if err := unix.Mount("bpf", dir, "bpf", 0, "mode=0700"); err != nil {
		return fmt.Errorf("mount bpffs on %s: %w", dir, err)
	}
	return nil
}
