// Command vm runs the tests of a package, or any program, with another kernel in a virtual machine. It exits with the status of the
// program. It also fails if the kernel has logged a warning about the network or eBPF.
//
//	go run ./test/programs/vm -kernel 6.12 ./overlay -run TestContainersReachEachOther -v
//	go run ./test/programs/vm -kernel 6.1 uname -a
//
// The program has the same working directory, environment and files as outside, and what it writes stays in the guest's memory. A lab
// with real Docker Engines therefore starts in the guest as it does outside; the engines can store up to half of the memory.
//
//   - qemu starts the machines. Tests use it to connect several of them.
//   - guest is their init process.
//   - kernel.sh downloads kernels, and unfix takes a fix out of one.
//   - run.sh runs the tests in the table "tests".
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/programs/vm/guest"
	"github.com/meshd/meshd/test/programs/vm/qemu"
)

// Exit statuses other than the program's own, the same as those of timeout(1).
const (
	statusTimeout = 124
	statusFailed  = 125
)

// machine is a virtual machine that runs one program.
type machine struct {
	qemu.Config
	timeout time.Duration
}

func main() {
	if guest.IsInit() {
		guest.Main()
	}
	var m machine
	flag.StringVar(&m.Kernel, "kernel", "6.12", "name of the kernel, such as 6.12, 6.1-unfixed or testing; kernel.sh lists them")
	flag.IntVar(&m.Memory, "memory", 2048, "memory of the guest in MiB, which also holds the files that it writes")
	flag.IntVar(&m.Processors, "processors", 2, "number of processors of the guest")
	flag.BoolVar(&m.ICount, "icount", false, "let the guest's clock count instructions, so that its programs do not notice the slow emulation")
	flag.DurationVar(&m.timeout, "timeout", 10*time.Minute, "time limit after which the guest is stopped")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: vm [FLAGS] PACKAGE-FOLDER [GO-TEST-ARG...]\n       vm [FLAGS] PROGRAM [ARG...]")
		os.Exit(statusFailed)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	// go run and go test do not end their child when they are killed. The call fails only for an invalid signal.
	_ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGTERM), 0, 0, 0)
	run := m.run
	if info, err := os.Stat(flag.Arg(0)); err == nil && info.IsDir() {
		run = m.test
	}
	status, err := run(ctx, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "vm:", err)
		status = statusFailed
		if errors.Is(err, context.DeadlineExceeded) {
			status = statusTimeout
		}
	}
	os.Exit(status)
}

// run boots the machine and runs the program in it. If the status is not 0, it also prints the last lines of the guest's console.
func (m machine) run(ctx context.Context, command []string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	running, err := qemu.Start(ctx, m.Config)
	if err != nil {
		return 0, err
	}
	status, err := running.Run(command, os.Stdout)
	if status != 0 {
		fmt.Fprintf(os.Stderr, "vm: the program exited with status %d on Linux %s%s\n", status, m.Kernel, running.Console())
	}
	return status, errors.Join(ctx.Err(), err, running.Close())
}

// test calls go test for a package and has it run the test binary with this program.
func (m machine) test(ctx context.Context, arguments []string) (int, error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	again := fmt.Sprintf("%s -kernel %s -memory %d -processors %d -timeout %v", self, m.Kernel, m.Memory, m.Processors, m.timeout)
	test := qemu.Child(ctx, "go", append([]string{"test", "-count=1", "-timeout", m.timeout.String(), "-exec", again}, arguments...)...)
	test.Env = append(os.Environ(), "CGO_ENABLED=0", "GOARCH="+qemu.Architecture(m.Kernel))
	if qemu.Architecture(m.Kernel) != runtime.GOARCH { // such a guest sees only the project
		temporary, err := filepath.Abs("build")
		if err != nil {
			return 0, err
		}
		test.Env = append(test.Env, "GOTMPDIR="+temporary)
	}
	test.Stdout, test.Stderr = os.Stdout, os.Stderr
	err = test.Run()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return failed.ExitCode(), nil
	}
	return 0, err
}
