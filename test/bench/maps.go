package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"github.com/cilium/ebpf"
)

var objectID = regexp.MustCompile(`(?m)^(map|prog)_id:\s*(\d+)`)

// mapMemory returns the MiB of the eBPF maps that a process or its programs use. The kernel reports their true size from Linux 6.4.
func mapMemory(pid int) (float64, error) {
	descriptors, err := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", pid))
	if err != nil {
		return 0, err
	}
	sizes := map[ebpf.MapID]uint64{}
	for _, file := range descriptors {
		info, _ := os.ReadFile(file) // it may be closed by now
		ids, err := mapsOf(objectID.FindStringSubmatch(string(info)))
		if err != nil {
			return 0, err
		}
		for _, id := range ids {
			if sizes[id], err = sizeOfMap(id); err != nil {
				return 0, err
			}
		}
	}
	var sum uint64
	for _, size := range sizes {
		sum += size
	}
	return float64(sum) / (1 << 20), nil
}

// mapsOf returns the maps for a match of objectID.
func mapsOf(match []string) ([]ebpf.MapID, error) {
	if match == nil {
		return nil, nil
	}
	id, err := strconv.Atoi(match[2])
	if err != nil || match[1] == "map" {
		return []ebpf.MapID{ebpf.MapID(id)}, err
	}
	program, err := ebpf.NewProgramFromID(ebpf.ProgramID(id))
	if err != nil {
		return nil, err
	}
	defer program.Close()
	info, err := program.Info()
	if err != nil {
		return nil, err
	}
	ids, _ := info.MapIDs()
	return ids, nil
}

func sizeOfMap(id ebpf.MapID) (uint64, error) {
	m, err := ebpf.NewMapFromID(id)
	if err != nil {
		return 0, err
	}
	defer m.Close()
	info, err := m.Info()
	if err != nil {
		return 0, err
	}
	size, _ := info.Memlock()
	return size, nil
}
