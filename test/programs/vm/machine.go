package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/meshd/meshd/test/programs/vm/guest"
)

// machine is a virtual machine that runs one program.
type machine struct {
	kernel     string // version, as kernel.sh expects it
	memory     int    // MiB
	processors int
	timeout    time.Duration
	// icount makes each instruction take a nanosecond on the guest's clock, however slow or busy the host is. That is for programs
	// whose timeouts cannot be extended. It emulates all processors in one thread.
	icount bool
}

// errBoot means that the guest ended before it started the program.
var errBoot = errors.New("the guest ended during boot")

// run boots the machine and runs the program in it, with the working directory and environment of this process. It writes the program's
// output to stdout and returns the exit status. If the status is not 0 or missing, it also prints the last lines of the guest's console.
//
// A kernel that crashes during boot is started again. With two processors some kernels crash when they patch their own code, because
// another emulated processor can see a patch half written.
func (m machine) run(ctx context.Context, command []string) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	for range 5 {
		status, err = m.boot(ctx, command)
		if !errors.Is(err, errBoot) {
			break
		}
		fmt.Fprintln(os.Stderr, "vm:", err)
	}
	return status, err
}

// boot makes one attempt to boot and run the program.
func (m machine) boot(ctx context.Context, command []string) (int, error) {
	scratch, err := os.MkdirTemp("", "vm-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(scratch)
	k, err := findKernel(ctx, m.kernel)
	if err != nil {
		return 0, err
	}
	if err := k.writeInitramfs(ctx, filepath.Join(scratch, "initramfs"), command); err != nil {
		return 0, err
	}
	stop, err := shareRoot(ctx, filepath.Join(scratch, "root.sock"))
	if err != nil {
		return 0, err
	}
	defer stop()

	qemu := child(ctx, "qemu-system-x86_64", m.arguments(k, scratch)...)
	// qemu opens /dev/stdout again, which would truncate a file. The wrapper makes os/exec use a pipe.
	qemu.Stdout, qemu.Stderr = struct{ io.Writer }{os.Stdout}, os.Stderr
	err = qemu.Run()
	switch {
	case ctx.Err() != nil:
		return 0, fmt.Errorf("the guest was stopped: %w%s", ctx.Err(), console(scratch))
	case err != nil:
		return 0, fmt.Errorf("qemu: %w%s", err, console(scratch))
	}
	report, err := os.ReadFile(filepath.Join(scratch, "status"))
	if err != nil {
		return 0, err
	}
	told := strings.Fields(string(report))
	if len(told) == 0 {
		return 0, fmt.Errorf("%w%s", errBoot, console(scratch))
	}
	status, err := strconv.Atoi(told[len(told)-1])
	if err != nil {
		return 0, errors.New("the guest ended without reporting a status" + console(scratch))
	}
	if status != 0 {
		fmt.Fprintf(os.Stderr, "vm: the program exited with status %d on Linux %s%s\n", status, m.kernel, console(scratch))
	}
	return status, nil
}

// processor is the emulated processor. The kernel would use the features that are switched off, but they are slow to emulate: copying by bytes (erms), a fifth level of
// page tables (la57), and protection keys and flags that change with each copy from user space. The verifier of eBPF programs takes half the time without them.
// Linux 6.1 and 5.10 corrupt their memory if the processor has fsrm without erms.
const processor = "max,-erms,-fsrm,-la57,-smap,-smep,-pku"

// noHardening has the kernel parameters that switch off hardening which is slow to emulate. Without random addresses, qemu can reuse its translation of a program
// for the next process, and a command takes two thirds of the time.
const noHardening = "mitigations=off norandmaps init_on_alloc=0 randomize_kstack_offset=off"

// noAccounting stops the kernel from counting its own memory for cgroups. Otherwise it patches its allocator when the first container starts, and
// crashes if another emulated processor sees the patch half written.
const noAccounting = "cgroup.memory=nokmem,nosocket,nobpf"

// arguments returns the arguments of qemu. The machine type is pc because microvm sometimes hangs at boot. The guest's output goes to
// a file instead of stdio, because qemu closes both directions of stdio when the input ends.
func (m machine) arguments(k kernel, scratch string) []string {
	in := func(name string) string { return filepath.Join(scratch, name) }
	emulation := []string{"-accel", "tcg,thread=multi"}
	if m.icount {
		emulation = []string{"-accel", "tcg,thread=single", "-icount", "shift=0"}
	}
	return append(emulation,
		"-machine", "pc,memory-backend=memory", "-cpu", processor, "-smp", strconv.Itoa(m.processors),
		"-m", strconv.Itoa(m.memory), "-object", fmt.Sprintf("memory-backend-memfd,id=memory,size=%dM,share=on", m.memory),
		"-kernel", k.image, "-initrd", in("initramfs"),
		"-append", "console=ttyS0,115200 quiet loglevel=4 no_timer_check panic=-1 oops=panic "+noHardening+" "+noAccounting+" random.trust_cpu=on cryptomgr.notests rdinit=/"+guest.Init,
		"-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-nic", "none",
		"-serial", "file:"+in("console"),
		"-device", "virtio-serial-pci",
		"-chardev", "file,id=output,path=/dev/stdout", "-device", "virtserialport,chardev=output,name="+guest.OutputPort,
		"-chardev", "file,id=status,path="+in("status"), "-device", "virtserialport,chardev=status,name="+guest.StatusPort,
		"-chardev", "socket,id=root,path="+in("root.sock"), "-device", "vhost-user-fs-pci,chardev=root,tag="+guest.RootTag,
	)
}

// virtiofsd returns the file server, which is in no PATH, and its options. Up to version 7, qemu came with a different one.
func virtiofsd() (program string, options []string) {
	const standalone = "/usr/libexec/virtiofsd"
	if _, err := os.Stat(standalone); err != nil {
		return "/usr/lib/qemu/virtiofsd", []string{"-o", "source=/", "-o", "cache=always", "-o", "sandbox=chroot"}
	}
	// The guest's overlay cannot enter mounts such as /tmp if they are announced.
	return standalone, []string{"--shared-dir=/", "--cache=always", "--sandbox=none", "--no-announce-submounts", "--inode-file-handles=never"}
}

// shareRoot serves this machine's files to one guest until stop is called. The guest does not write to them: its
// changes go to an overlay in its memory.
func shareRoot(ctx context.Context, socket string) (stop func(), err error) {
	program, options := virtiofsd()
	serve := child(ctx, program, append(options, "--socket-path="+socket)...)
	var said strings.Builder
	serve.Stderr = &said
	if err := serve.Start(); err != nil {
		return nil, fmt.Errorf("share this machine's files with the guest: %w", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- serve.Wait() }()
	stop = func() {
		_ = serve.Process.Kill()
		<-ended //nolint:errcheck // killed
	}
	for deadline := time.After(time.Minute); ; {
		if _, err := os.Stat(socket); err == nil {
			return stop, nil
		}
		select {
		case err := <-ended:
			return nil, fmt.Errorf("%s: %w: %s", program, err, said.String())
		case <-deadline:
			stop()
			return nil, fmt.Errorf("%s does not listen on %s", program, socket)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// console returns the last lines of the guest's console in a form that can be appended to an error.
func console(scratch string) string {
	const most = 40
	text, err := os.ReadFile(filepath.Join(scratch, "console"))
	if err != nil || len(text) == 0 {
		return "; its console is empty"
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return "; its console ends with:\n" + strings.Join(lines[max(0, len(lines)-most):], "\n")
}
