package qemu

import (
	"context"
	"fmt"
	"os"
	"strings"
)

// architecture is a kind of machine that qemu emulates.
type architecture struct {
	name               string // as in Go and Debian
	emulator           string
	machine, processor string
	console            string // the first serial port
}

// x86Processor is the processor for amd64. The kernel would use the features that are switched off, but they are slow to emulate:
// copying by bytes (erms), a fifth level of page tables (la57), and protection keys and flags that change with each copy from user space.
// The verifier of eBPF programs takes half the time without them.
// Linux 6.1 and 5.10 corrupt their memory if the processor has fsrm without erms.
const x86Processor = "max,-erms,-fsrm,-la57,-smap,-smep,-pku"

// architectureOf returns the architecture of a kernel. For amd64, the machine type is pc because microvm sometimes hangs at boot.
// The processor for arm64 is that of a Raspberry Pi 4, and has only the instructions that all others have, too.
func architectureOf(kernel string) architecture {
	if strings.HasSuffix(kernel, "-arm64") {
		return architecture{"arm64", "qemu-system-aarch64", "virt", "cortex-a72", "ttyAMA0"}
	}
	return architecture{"amd64", "qemu-system-x86_64", "pc", x86Processor, "ttyS0"}
}

// Architecture returns the architecture of a kernel: amd64 or arm64.
func Architecture(kernel string) string { return architectureOf(kernel).name }

// Go runs the go command, and has it build static programs for an architecture.
func Go(ctx context.Context, architecture string, arguments ...string) error {
	build := Child(ctx, "go", arguments...)
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOARCH="+architecture)
	out, err := build.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", build, err, out)
	}
	return nil
}
