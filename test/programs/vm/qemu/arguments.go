package qemu

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/meshd/meshd/test/programs/vm/guest"
)

// noHardening has the kernel parameters that switch off hardening which is slow to emulate. Without random addresses, qemu can reuse
// its translation of a program for the next process, and a command takes two thirds of the time.
const noHardening = "mitigations=off norandmaps init_on_alloc=0 randomize_kstack_offset=off"

// noAccounting stops the kernel from counting its own memory for cgroups. Otherwise it patches its allocator when the first
// container starts, and crashes if another emulated processor sees the patch half written.
const noAccounting = "cgroup.memory=nokmem,nosocket,nobpf"

// agentDescriptor is the file descriptor with which qemu inherits the socket of the agent.
const agentDescriptor = "3"

// arguments returns the arguments of qemu. The console gets the kernel's warnings and worse.
func (c Config) arguments(k kernel, scratch string) []string {
	in := func(name string) string { return filepath.Join(scratch, name) }
	parameters := []string{
		"console=" + k.arch.console + ",115200", "quiet loglevel=5 no_timer_check panic=-1 oops=panic", noHardening,
		"random.trust_cpu=on cryptomgr.notests rdinit=/" + guest.Init,
	}
	if c.inParallel() {
		parameters = append(parameters, noAccounting)
	}
	arguments := append(c.emulation(),
		"-machine", k.arch.machine+",memory-backend=memory", "-cpu", k.arch.processor, "-smp", strconv.Itoa(c.Processors),
		"-m", strconv.Itoa(c.Memory), "-object", fmt.Sprintf("memory-backend-memfd,id=memory,size=%dM,share=on", c.Memory),
		"-kernel", k.image, "-initrd", in("initramfs"), "-append", strings.Join(parameters, " "),
		"-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-nic", "none",
		"-serial", "file:"+in("console"),
		"-device", "virtio-serial-pci",
		"-chardev", "socket,id=agent,fd="+agentDescriptor, "-device", "virtserialport,chardev=agent,name="+guest.AgentPort,
		"-chardev", "socket,id=root,path="+in("root.sock"), "-device", "vhost-user-fs-pci,chardev=root,tag="+guest.RootTag,
	)
	for i := range c.Cards {
		arguments = append(arguments, c.cardArguments(i)...)
	}
	return arguments
}

// inParallel reports whether qemu runs several processors at the same time. Those of a machine on a switch take turns instead. The host has
// other machines to run, and the kernel patches its own code whenever a test attaches the first program or rule.
func (c Config) inParallel() bool { return c.Processors > 1 && !c.ICount && c.Switch == nil }

func (c Config) emulation() []string {
	switch {
	case c.ICount:
		return []string{"-accel", "tcg,thread=single", "-icount", "shift=0"}
	case c.Switch != nil:
		return []string{"-accel", "tcg,thread=single"}
	}
	return []string{"-accel", "tcg,thread=multi"}
}
