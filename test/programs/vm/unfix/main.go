// Command unfix writes a copy of a kernel for amd64 that lacks the fix for CVE-2025-37959.
//
//	unfix KERNEL FILE
//
// All of Debian's kernels have that fix, but those of Ubuntu 22.04 and others do not. It is one call of skb_scrub_packet in
// skb_do_redirect, which the copy skips. The copy is an ELF file, which qemu boots as well.
package main

import (
	"bytes"
	"context"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/meshd/meshd/test/programs/vm/qemu"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: unfix KERNEL FILE")
		os.Exit(2)
	}
	if err := unfix(context.Background(), os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "unfix:", err)
		os.Exit(1)
	}
}

func unfix(ctx context.Context, kernel, file string) error {
	offsets, err := symbols(ctx, kernel)
	if err != nil {
		return err
	}
	image, err := unpack(ctx, filepath.Join("build/vm", kernel, "vmlinuz"))
	if err != nil {
		return err
	}
	parsed, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return err
	}
	code := image[parsed.Section(".text").Offset:]
	if err := skipCall(code, offsets["skb_do_redirect"], offsets["skb_scrub_packet"]); err != nil {
		return fmt.Errorf("skb_do_redirect of Linux %s: %w", kernel, err)
	}
	return os.WriteFile(file, image, 0o644)
}

// symbols returns the offsets of the two functions in the kernel's code. It asks the running kernel, since its file has no symbols.
func symbols(ctx context.Context, kernel string) (map[string]int, error) {
	m, err := qemu.Start(ctx, qemu.Config{Kernel: kernel, Memory: 1024, Processors: 1})
	if err != nil {
		return nil, err
	}
	text, err := m.Output("grep", "-E", " (_text|skb_do_redirect|skb_scrub_packet)$", "/proc/kallsyms")
	if err := errors.Join(err, m.Close()); err != nil {
		return nil, err
	}
	addresses := map[string]uint64{}
	for line := range strings.Lines(text) {
		var address uint64
		var kind, name string
		if _, err := fmt.Sscanf(line, "%x %s %s", &address, &kind, &name); err != nil {
			return nil, fmt.Errorf("symbol %q: %w", line, err)
		}
		addresses[name] = address
	}
	offsets := map[string]int{}
	for name, address := range addresses {
		offsets[name] = int(address - addresses["_text"])
	}
	return offsets, nil
}

// unpack returns the ELF file in a bzImage that is compressed with xz. The fields are those of "The Linux/x86 Boot Protocol".
func unpack(ctx context.Context, file string) ([]byte, error) {
	const setupSectors, payloadOffset, sector = 0x1f1, 0x248, 512
	image, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	start := (int(image[setupSectors])+1)*sector + int(binary.LittleEndian.Uint32(image[payloadOffset:]))
	xz := qemu.Child(ctx, "xz", "--decompress", "--single-stream")
	xz.Stdin, xz.Stderr = bytes.NewReader(image[start:]), os.Stderr
	return xz.Output()
}

// skipCall replaces the only call of one function near the start of another by an instruction that does nothing.
func skipCall(code []byte, caller, callee int) error {
	const call, searched = 0xe8, 1024
	nop := []byte{0x0f, 0x1f, 0x44, 0, 0} // as long as a call
	var found []int
	for at := caller; at < caller+searched; at++ {
		distance := int32(binary.LittleEndian.Uint32(code[at+1:]))
		if code[at] == call && at+len(nop)+int(distance) == callee {
			found = append(found, at)
		}
	}
	if len(found) != 1 {
		return fmt.Errorf("found %d calls instead of one", len(found))
	}
	copy(code[found[0]:], nop)
	return nil
}
