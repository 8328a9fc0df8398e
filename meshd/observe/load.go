package observe

import (
	"fmt"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Load is how busy a machine is. Sizes are in bytes.
type Load struct {
	// BusySeconds and AllSeconds are times of all processors together since the machine started.
	BusySeconds, AllSeconds float64
	Load1                   float64 // average number of processes that run or wait, over a minute
	MemoryUsed, MemoryTotal uint64
	// DiskFree and DiskTotal are of the engine's file system with the least free space. They are zero if it is not known.
	DiskFree, DiskTotal uint64 `json:",omitempty"`
}

func (o *Observer) load() (l Load, err error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return l, fmt.Errorf("load of the machine: %w", err)
	}
	stat, err := proc.Stat()
	if err != nil {
		return l, fmt.Errorf("processor time: %w", err)
	}
	// Guest time is part of User.
	t := stat.CPUTotal
	l.BusySeconds = t.User + t.Nice + t.System + t.IRQ + t.SoftIRQ + t.Steal
	l.AllSeconds = l.BusySeconds + t.Idle + t.Iowait
	average, err := proc.LoadAvg()
	if err != nil {
		return l, fmt.Errorf("load average: %w", err)
	}
	l.Load1 = average.Load1
	memory, err := proc.Meminfo()
	if err != nil {
		return l, fmt.Errorf("memory: %w", err)
	}
	if total, free := memory.MemTotalBytes, memory.MemAvailableBytes; total != nil && free != nil {
		l.MemoryTotal, l.MemoryUsed = *total, *total-min(*free, *total)
	}
	for _, dir := range o.Tasks.EngineDirs() {
		var disk unix.Statfs_t
		err := unix.Statfs(dir, &disk) // meshd may run in a container that does not see the folder
		if free := disk.Bavail * uint64(disk.Bsize); err == nil && (l.DiskTotal == 0 || free < l.DiskFree) {
			l.DiskFree, l.DiskTotal = free, disk.Blocks*uint64(disk.Bsize)
		}
	}
	return l, nil
}
