package main

import (
	"context"
	"errors"
	"io/fs"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// ticks is the number of clock ticks per second in proc_pid_stat(5).
const ticks = 100

// spent returns the processor time in milliseconds that the nodes of a lab have used, with their containers and with processes that have ended. Other
// work on the machine changes it far less than the time that something takes.
func spent(ctx context.Context, l *lab.Lab) (float64, error) {
	nodes, err := l.Ls(ctx)
	if err != nil {
		return 0, err
	}
	all, err := procfs.AllProcs()
	if err != nil {
		return 0, err
	}
	stats, children := map[int]procfs.ProcStat{}, map[int][]int{}
	for _, p := range all {
		s, err := p.Stat()
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
			continue // it has ended
		}
		if err != nil {
			return 0, err
		}
		stats[p.PID], children[s.PPID] = s, append(children[s.PPID], p.PID)
	}
	sum := 0.0
	for _, n := range nodes {
		engines, err := l.Processes(n.Name, lab.Engine)
		if err != nil {
			return 0, err
		}
		// The node's init is the parent of the engine, and of all processes whose own parents have ended.
		for left := []int{stats[engines[0]].PPID}; len(left) > 0; left = append(left[1:], children[left[0]]...) {
			s := stats[left[0]]
			sum += float64(s.UTime+s.STime) + float64(s.CUTime+s.CSTime)
		}
	}
	return sum * 1000 / ticks, nil
}
