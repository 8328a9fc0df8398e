package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/cilium/ebpf"
)

// How much a figure may rise from one period of the soak to the next.
const slackCount, slackDisk, slackHeap, slackMemory = 4, 128 << 10, 1 << 20, 4 << 20

type figure struct {
	name  string
	slack int64
}

func compareFigures(a, b figure) int { return strings.Compare(a.name, b.name) }

// figures is one sample of the soak.
type figures map[figure]int64

func (f figures) count(name string, n int) { f[figure{name, slackCount}] += int64(n) }

func (f figures) String() string {
	var words []string
	for _, k := range slices.SortedFunc(maps.Keys(f), compareFigures) {
		if f[k] > k.slack {
			words = append(words, fmt.Sprint(k.name, "=", f[k]))
		}
	}
	return strings.Join(words, " ")
}

func (c *cluster) measureAll(backups string) (figures, error) {
	f := figures{}
	err := f.addFiles("backups", backups)
	for _, node := range []string{"node1", "node2"} {
		r := c.run(c.t, "metrics", "curl", "-sf", "--unix-socket", c.socket(node), "http://meshd/metrics")
		err = errors.Join(err, f.addMetrics(node, r.out))
		for _, dir := range []string{"meshd", "docker/containers", "docker/volumes"} {
			err = errors.Join(err, f.addFiles(node+"/"+dir, filepath.Join("/var/lib/meshd-lab", c.name, node, dir)))
		}
		for _, program := range []string{"meshd", "meshd-http"} {
			pids, missing := c.lab().Processes(node, program)
			err = errors.Join(err, missing)
			for _, pid := range pids {
				err = errors.Join(err, f.addProcess(node+"/"+program, fmt.Sprint("/proc/", pid)))
			}
		}
	}
	return f, err
}

// numberAfter returns the number on the line of text that begins with key.
func numberAfter(text, key string) (int64, error) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == key {
			n, err := strconv.ParseFloat(words[1], 64)
			return int64(n), err
		}
	}
	return 0, fmt.Errorf("no line with %s", key)
}

func (f figures) addMetrics(node, text string) (err error) {
	for line := range strings.Lines(text) {
		if name, _, labelled := strings.Cut(line, "{"); labelled && line[0] != '#' {
			f.count(node+"/series/"+name, 1)
		}
	}
	// The goal of the next collection follows the live heap, without the garbage.
	for name, slack := range map[string]int64{"go_goroutines": slackCount, "go_memstats_next_gc_bytes": slackHeap} {
		if f[figure{node + "/" + name, slack}], err = numberAfter(text, name); err != nil {
			return err
		}
	}
	return nil
}

func (f figures) addFiles(name, dir string) error {
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if path != dir && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		// restic spreads its files over at most 256 directories, which stay.
		if err != nil || info.IsDir() && len(info.Name()) == 2 {
			return err
		}
		f.count(name+"/files", 1)
		f[figure{name + "/bytes", slackDisk}] += info.Size()
		return nil
	})
}

func (f figures) addProcess(name, proc string) error {
	for _, list := range []string{"mountinfo", "net/dev", "net/route"} {
		text, err := os.ReadFile(filepath.Join(proc, list))
		if err != nil {
			return err
		}
		f.count(name+"/"+list, strings.Count(string(text), "\n"))
	}
	status, unread := os.ReadFile(proc + "/status")
	kib, missing := numberAfter(string(status), "RssAnon:")
	f[figure{name + "/memory", slackMemory}] += kib << 10
	open, err := os.ReadDir(proc + "/fdinfo")
	f.count(name+"/descriptors", len(open))
	for _, fd := range open {
		info, _ := os.ReadFile(filepath.Join(proc, "fdinfo", fd.Name())) // it may be closed by now
		if id, other := numberAfter(string(info), "map_id:"); other == nil {
			err = errors.Join(err, f.addMap(name, ebpf.MapID(id)))
		}
	}
	return errors.Join(unread, missing, err)
}

// addMap counts the entries of a kernel map that can fill up. Arrays and LRU maps cannot, and have all their memory from the start.
func (f figures) addMap(name string, id ebpf.MapID) error {
	m, err := ebpf.NewMapFromID(id)
	if err != nil {
		return err
	}
	defer m.Close()
	info, err := m.Info()
	if err != nil || !slices.Contains([]ebpf.MapType{ebpf.Hash, ebpf.PerCPUHash, ebpf.LPMTrie, ebpf.HashOfMaps}, m.Type()) {
		return err
	}
	key, err := m.NextKeyBytes(nil)
	for ; key != nil; key, err = m.NextKeyBytes(key) {
		f.count(name+"/map/"+info.Name, 1)
	}
	return err
}
