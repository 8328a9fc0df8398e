package datapath

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
)

// ErrNoTCX means that this kernel has no tcx (Linux before 6.6).
var ErrNoTCX = errors.New("kernel has no tcx")

// Hook is a program that is attached to a device.
type Hook struct {
	Program Program
	Ifindex int
}

// Attach attaches the program as the first one on the device, and pins the link.
func (d *Datapath) Attach(h Hook) error {
	side := ebpf.AttachTCXIngress
	if h.Program.OnEgress() {
		side = ebpf.AttachTCXEgress
	}
	l, err := link.AttachTCX(link.TCXOptions{
		Interface: h.Ifindex,
		Program:   d.program(h.Program),
		Attach:    side,
		Anchor:    link.Head(),
	})
	if errors.Is(err, ebpf.ErrNotSupported) {
		return ErrNoTCX
	}
	if err != nil {
		return fmt.Errorf("attach %s to device %d: %w", h.Program, h.Ifindex, err)
	}
	defer l.Close()
	if err := os.MkdirAll(d.linkDir(), 0o700); err != nil {
		return err
	}
	if err := l.Pin(d.linkPath(h)); err != nil {
		return fmt.Errorf("pin %s on device %d: %w", h.Program, h.Ifindex, err)
	}
	return nil
}

// Detach detaches the program. A missing program is no error.
func (d *Datapath) Detach(h Hook) error {
	if err := os.Remove(d.linkPath(h)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// Attached lists the attached programs. It replaces those of an earlier process atomically, and removes links
// whose device no longer exists.
func (d *Datapath) Attached() (map[Hook]bool, error) {
	files, err := os.ReadDir(d.linkDir())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	hooks := map[Hook]bool{}
	for _, f := range files {
		h, err := parseHook(f.Name())
		if err != nil {
			continue // not ours
		}
		alive, err := d.refresh(h)
		if err != nil {
			return nil, fmt.Errorf("%s on device %d: %w", h.Program, h.Ifindex, err)
		}
		if alive {
			hooks[h] = true
		} else if err := d.Detach(h); err != nil {
			return nil, err
		}
	}
	return hooks, nil
}

// refresh reports whether the pinned link still has its device, and makes it run this process's program.
func (d *Datapath) refresh(h Hook) (bool, error) {
	l, err := link.LoadPinnedLink(d.linkPath(h), nil)
	if err != nil {
		return false, err
	}
	defer l.Close()
	info, err := l.Info()
	if err != nil {
		return false, err
	}
	if tcx := info.TCX(); tcx == nil || int(tcx.Ifindex) != h.Ifindex {
		return false, nil
	}
	id, err := d.ID(h.Program)
	if err != nil {
		return false, err
	}
	if uint32(info.Program) == id {
		return true, nil
	}
	return true, l.Update(d.program(h.Program))
}

func (d *Datapath) linkDir() string { return filepath.Join(d.dir, "links") }

// linkPath uses the device's index, since a name may contain dots, which bpffs does not allow.
func (d *Datapath) linkPath(h Hook) string {
	return filepath.Join(d.linkDir(), fmt.Sprintf("%s-%d", h.Program, h.Ifindex))
}

func parseHook(name string) (Hook, error) {
	p, index, _ := strings.Cut(name, "-")
	n, err := strconv.Atoi(index)
	return Hook{Program: Program(p), Ifindex: n}, err
}
