package arch

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

// Linux 6.1 rounds the frame of each eBPF function up to frameUnit, and limits their sum in a chain of calls (check_max_stack_depth).
// Newer kernels round less, so a program may load on this machine and not on Debian 12.
const frameUnit, stackLimit = 32, 512

// frame is the stack that an eBPF function uses, with the functions that it calls.
type frame struct {
	bytes int
	calls []string
}

// framesOf finds accesses through the frame pointer, and addresses that are computed from a copy of it.
func framesOf(program asm.Instructions) map[string]*frame {
	frames, copies := map[string]*frame{}, map[asm.Register]bool{}
	var f *frame
	for _, ins := range program {
		if name := ins.Symbol(); name != "" {
			f = &frame{bytes: 1}
			frames[name] = f
		}
		switch {
		case ins.IsFunctionReference():
			f.calls = append(f.calls, ins.Reference())
		case ins.OpCode.Class().IsALU():
			if copies[ins.Dst] && ins.OpCode == asm.Add.Op(asm.ImmSource) {
				f.bytes = max(f.bytes, -int(ins.Constant))
			}
			copies[ins.Dst] = ins.Src == asm.RFP
		case ins.Src == asm.RFP || ins.Dst == asm.RFP:
			f.bytes = max(f.bytes, -int(ins.Offset))
		}
	}
	return frames
}

// deepest returns the chain of calls from a function that needs the most stack.
func deepest(frames map[string]*frame, name string) (bytes int, chain string) {
	f := frames[name]
	for _, callee := range f.calls {
		if b, c := deepest(frames, callee); b > bytes {
			bytes, chain = b, ", "+c
		}
	}
	return bytes + (f.bytes+frameUnit-1)/frameUnit*frameUnit, fmt.Sprintf("%s %d%s", name, f.bytes, chain)
}

func TestProgramsFitTheStackOfLinux61(t *testing.T) {
	var objects []string
	for _, dir := range []string{"dns/*", "ipvs/*", "overlay/*", "overlay/*/*"} {
		found, _ := filepath.Glob("../../../" + dir + "/*_bpfel.o")
		if len(found) == 0 {
			t.Errorf("no eBPF object in %s", dir)
		}
		objects = append(objects, found...)
	}
	for _, object := range objects {
		spec, err := ebpf.LoadCollectionSpec(object)
		if err != nil {
			t.Fatal(err)
		}
		for name, program := range spec.Programs {
			report := t.Logf
			bytes, chain := deepest(framesOf(program.Instructions), name)
			if bytes > stackLimit {
				report = t.Errorf
			}
			report("%s needs %d of %d bytes: %s", filepath.Base(object), bytes, stackLimit, chain)
		}
	}
}
