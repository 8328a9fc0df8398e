package ebpf

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs/ebpf/internal/cgroup"
)

type localAttachment struct {
	name    string
	program *ebpf.Program
	attach  ebpf.AttachType
}

func (o *objects) localAttachments() []localAttachment {
	l := &o.local
	// Programs for answers come first: a translated socket needs them.
	return []localAttachment{
		{"recvmsg4", l.LocalRecvmsg4, ebpf.AttachCGroupUDP4Recvmsg},
		{"recvmsg6", l.LocalRecvmsg6, ebpf.AttachCGroupUDP6Recvmsg},
		{"getpeername4", l.LocalGetpeername4, ebpf.AttachCgroupInet4GetPeername},
		{"getpeername6", l.LocalGetpeername6, ebpf.AttachCgroupInet6GetPeername},
		{"sendmsg4", l.LocalSendmsg4, ebpf.AttachCGroupUDP4Sendmsg},
		{"sendmsg6", l.LocalSendmsg6, ebpf.AttachCGroupUDP6Sendmsg},
		{"connect4", l.LocalConnect4, ebpf.AttachCGroupInet4Connect},
		{"connect6", l.LocalConnect6, ebpf.AttachCGroupInet6Connect},
	}
}

// attachLocal attaches our programs to the cgroup root. It updates the links that an earlier process pinned,
// or creates and pins new ones.
func (o *objects) attachLocal(c Config) error {
	dir := filepath.Join(layoutDir(c.PinDir), linksDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	root, closeRoot, err := cgroup.Root(c.CgroupPath)
	if err != nil {
		return err
	}
	defer closeRoot()
	for _, a := range o.localAttachments() {
		if err := a.putInto(filepath.Join(dir, a.name), root); err != nil {
			return fmt.Errorf("%s: %w", a.name, err)
		}
	}
	return nil
}

func (a localAttachment) putInto(pin, root string) error {
	l, err := link.LoadPinnedLink(pin, nil)
	if err == nil {
		err = l.Update(a.program)
		if err == nil {
			return l.Close()
		}
		// Its cgroup is gone, or another program detached it.
		err = errors.Join(l.Unpin(), l.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l, err = link.AttachCgroup(link.CgroupOptions{Path: root, Attach: a.attach, Program: a.program})
	if err != nil {
		return err
	}
	return errors.Join(l.Pin(pin), l.Close())
}

// netnsCookie returns the cookie of the calling thread's network namespace.
func netnsCookie() (uint64, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	return unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
}

// programID returns the ID of one of our programs.
func (o *objects) programID(p *ebpf.Program) (uint32, error) {
	if id, known := o.ids[p]; known {
		return id, nil
	}
	info, err := p.Info()
	if err != nil {
		return 0, err
	}
	id, _ := info.ID()
	o.ids[p] = uint32(id) // cached because the query takes some 100 us
	return uint32(id), nil
}

// attached returns what is wrong with a program's link, or "" if nothing is.
func (o *objects) attached(a localAttachment, pin string) (string, error) {
	l, err := link.LoadPinnedLink(pin, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return "its link is gone", nil
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", a.name, err)
	}
	defer l.Close()
	info, err := l.Info()
	if err != nil {
		return "", fmt.Errorf("%s: %w", a.name, err)
	}
	ours, err := o.programID(a.program)
	if err != nil {
		return "", fmt.Errorf("%s: %w", a.name, err)
	}
	// The kernel reports no cgroup for a detached link.
	if c := info.Cgroup(); c == nil || c.CgroupId == 0 {
		return "detached", nil
	}
	if uint32(info.Program) != ours {
		return fmt.Sprintf("program %d", info.Program), nil
	}
	return "", nil
}

// attachedLocal reports whether all programs are attached to the cgroup root.
func (o *objects) attachedLocal(c Config) bool {
	for _, a := range o.localAttachments() {
		if wrong, err := o.attached(a, filepath.Join(layoutDir(c.PinDir), linksDir, a.name)); err != nil || wrong != "" {
			return false
		}
	}
	return true
}
