// Package qemu starts virtual machines with other kernels, processors and network cards, and runs programs in them.
//
//	hub, err := qemu.NewSwitch(name)
//	m, err := qemu.Start(ctx, qemu.Config{Kernel: "6.1-generic", Memory: 2048, Processors: 2, Switch: hub, Cards: cards})
//	out, err := m.Output("uname", "-a")
//	err = m.Close()
//
// A guest sees the whole file system of this machine as it was at the guest's start, so programs have the same paths. Everything that it
// writes stays in its memory. A guest of another architecture has a small Debian instead, and sees only this project.
//
// qemu emulates the processor, because build machines rarely offer hardware virtualization. The guest runs at about a tenth of the speed
// and boots in three seconds. Measurements of speed in the guest mean nothing.
package qemu

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// Config describes a virtual machine.
type Config struct {
	// Kernel is a name that kernel.sh knows. It also determines the architecture.
	Kernel     string
	Memory     int // MiB
	Processors int
	// ICount makes each instruction take a nanosecond on the guest's clock, however slow or busy the host is. That is for programs
	// whose timeouts cannot be extended. It emulates all processors in one thread.
	ICount bool
	// Switch connects the Cards. Without one, the machine has no network.
	Switch *Switch
	Cards  []Card

	number byte // on the switch
}

// Machine is a virtual machine that runs.
type Machine struct {
	Config
	agent   *rpc.Client
	scratch string
	// stop ends qemu and the file server, and waits for them.
	stop func()
}

// errBoot means that the guest ended before its agent was ready.
var errBoot = errors.New("the guest ended during boot")

// Start boots a machine. It runs until Close is called or ctx ends.
//
// A kernel that crashes during boot is started again. With two processors some kernels crash when they patch their own code, because
// another emulated processor can see a patch half written.
func Start(ctx context.Context, c Config) (*Machine, error) {
	const attempts = 5
	k, err := findKernel(ctx, c.Kernel)
	if err != nil {
		return nil, err
	}
	if c.Switch != nil {
		c.number = byte(c.Switch.machines.Add(1))
	}
	for attempt := 1; ; attempt++ {
		m := &Machine{Config: c, stop: func() {}}
		err := m.boot(ctx, k)
		if err == nil {
			return m, nil
		}
		m.remove()
		if !errors.Is(err, errBoot) || attempt == attempts {
			return nil, err
		}
		fmt.Fprintln(os.Stderr, "vm:", err)
	}
}

func (m *Machine) boot(ctx context.Context, k kernel) (err error) {
	m.scratch, err = os.MkdirTemp("", "vm-")
	if err != nil {
		return err
	}
	if err := k.writeInitramfs(ctx, filepath.Join(m.scratch, "initramfs")); err != nil {
		return err
	}
	stopSharing, err := shareRoot(ctx, filepath.Join(m.scratch, "root.sock"))
	if err != nil {
		return err
	}
	m.stop = stopSharing
	port, qemu, err := m.emulate(ctx, k)
	if err != nil {
		return err
	}
	m.stop = func() {
		_, _, _ = qemu.Process.Kill(), qemu.Wait(), port.Close() // its status says only that it was killed
		stopSharing()
	}
	if _, err := port.Read(make([]byte, 1)); err != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("the guest was stopped: %w%s", ctx.Err(), m.Console())
		}
		return fmt.Errorf("%w%s", errBoot, m.Console())
	}
	m.agent = rpc.NewClient(port)
	return m.plugCards()
}

// emulate starts qemu, and returns the host's end of the agent's port.
func (m *Machine) emulate(ctx context.Context, k kernel) (net.Conn, *exec.Cmd, error) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "host"), os.NewFile(uintptr(pair[1]), "guest")
	defer ours.Close()
	defer theirs.Close()
	port, err := net.FileConn(ours)
	if err != nil {
		return nil, nil, err
	}
	command := append([]string{k.arch.emulator}, m.arguments(k, m.scratch)...)
	if m.Switch != nil {
		command = append([]string{"ip", "netns", "exec", m.Switch.Namespace}, command...)
	}
	qemu := Child(ctx, command[0], command[1:]...)
	qemu.ExtraFiles, qemu.Stderr = []*os.File{theirs}, os.Stderr
	if err := start(qemu); err != nil {
		return nil, nil, errors.Join(err, port.Close())
	}
	return port, qemu, nil
}

// Close cuts the machine's power. It returns an error if the kernel has logged a warning about the network or eBPF.
func (m *Machine) Close() error {
	defer m.remove()
	return m.Warnings()
}

func (m *Machine) remove() {
	m.stop()
	_ = os.RemoveAll(m.scratch)
}
