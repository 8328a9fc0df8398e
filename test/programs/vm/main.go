// Command vm runs the tests of a package, or any program, with another kernel in a virtual machine. It exits with the status of the program.
//
//	go run ./test/programs/vm -kernel 6.12 ./overlay -run TestContainersReachEachOther -v
//	go run ./test/programs/vm -kernel 6.1 uname -a
//
// The guest sees the whole file system of this machine, so that the program, its working directory and every tool that it
// calls have the same paths. Everything that it writes stays in the guest's memory. A lab with real Docker Engines therefore starts in the
// guest as it does outside; the engines can store up to half of the memory. kernel.sh downloads kernels. run.sh runs the tests in the table "tests", and a lab.
//
// qemu emulates the processor, because build machines rarely offer hardware virtualization. The guest runs at about a tenth of the speed and boots in three seconds.
// Measurements of speed in the guest mean nothing.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/programs/vm/guest"
)

// Exit statuses other than the program's own, the same as those of timeout(1).
const (
	statusTimeout = 124
	statusFailed  = 125
)

func main() {
	if os.Args[0] == "/"+guest.Init { // this program is also the init process of the guest
		guest.Main()
	}
	var m machine
	flag.StringVar(&m.kernel, "kernel", "6.12", "version of the kernel: 6.12, 6.1 or 5.10")
	flag.IntVar(&m.memory, "memory", 2048, "memory of the guest in MiB, which also holds the files that it writes")
	flag.IntVar(&m.processors, "processors", 2, "number of processors of the guest")
	flag.BoolVar(&m.icount, "icount", false, "let the guest's clock count instructions, so that its programs do not notice the slow emulation")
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

// child returns a command that ends with ctx, and with this process even if that is killed.
func child(ctx context.Context, program string, arguments ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, arguments...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// test calls go test for a package and has it run the test binary with this program.
func (m machine) test(ctx context.Context, arguments []string) (int, error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	again := fmt.Sprintf("%s -kernel %s -memory %d -processors %d -timeout %v", self, m.kernel, m.memory, m.processors, m.timeout)
	test := child(ctx, "go", append([]string{"test", "-count=1", "-timeout", m.timeout.String(), "-exec", again}, arguments...)...)
	test.Env = append(os.Environ(), "CGO_ENABLED=0")
	test.Stdout, test.Stderr = os.Stdout, os.Stderr
	err = test.Run()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return failed.ExitCode(), nil
	}
	return 0, err
}
