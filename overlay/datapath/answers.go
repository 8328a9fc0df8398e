package datapath

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// LastAnswer returns a peer's entry in Answers, or zero if there is none. Idle nodes call it twice a second, so its system call
// bypasses the Go scheduler; see tick.Every. A lookup never blocks.
func (d *Datapath) LastAnswer(peer Addr) (uint64, error) {
	var at uint64
	lookup := struct { // union bpf_attr of bpf(2), on 64-bit machines
		fd         uint32
		key, value unsafe.Pointer
	}{uint32(d.Answers.m.FD()), unsafe.Pointer(&peer), unsafe.Pointer(&at)}
	_, _, errno := unix.RawSyscall(unix.SYS_BPF, unix.BPF_MAP_LOOKUP_ELEM, uintptr(unsafe.Pointer(&lookup)), unsafe.Sizeof(lookup))
	if errno != 0 && errno != unix.ENOENT {
		return 0, os.NewSyscallError("bpf", errno)
	}
	return at, nil
}
