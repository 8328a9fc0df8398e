package cost

import (
	"fmt"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// profiledRounds makes the packets of a path outnumber all others on the machine.
const profiledRounds = 100

// Program has the runs of an eBPF program for one operation, on all nodes. A run includes the programs that it tail-calls.
type Program struct {
	Runs float64
	// Each is the time of a run. Reading the clock for the statistics adds to it.
	Each time.Duration
}

// Programs returns the eBPF programs that the traffic of a kind passes on a path, by their names.
func Programs(p Path, kind Kind) (map[string]Program, error) {
	stats, err := ebpf.EnableStats(unix.BPF_STATS_RUN_TIME)
	if err != nil {
		return nil, fmt.Errorf("enable the statistics of eBPF: %w", err)
	}
	defer stats.Close()
	var before, after map[ebpf.ProgramID]totals
	err = withEnds([]Path{p}, func(open []*ends) (err error) {
		before = readTotals()
		for i := 0; i < profiledRounds && err == nil; i++ {
			_, err = open[0].time(kind)
		}
		after = readTotals()
		return err
	})
	operations := float64(profiledRounds * (kind.times + 1) * kind.size)
	runs, spent := map[string]float64{}, map[string]time.Duration{}
	for id, t := range after {
		n, took := float64(t.RunCount-before[id].RunCount), t.Runtime-before[id].Runtime
		switch {
		case n < operations/2:
		case t.kind == ebpf.SchedCLS:
			runs[t.name] += n
			spent[t.name] += took
		case took > spent[t.name]: // all nodes of this machine have programs on the root cgroup, and the socket's own takes longest
			runs[t.name], spent[t.name] = n, took
		}
	}
	out := map[string]Program{}
	for name, n := range runs {
		out[name] = Program{n / operations, spent[name] / time.Duration(n)}
	}
	return out, err
}

type totals struct {
	name string
	kind ebpf.ProgramType
	ebpf.ProgramStats
}

// readTotals returns the statistics of all programs of the machine, except those that go meanwhile.
func readTotals() map[ebpf.ProgramID]totals {
	all := map[ebpf.ProgramID]totals{}
	for id, err := ebpf.ProgramGetNextID(0); err == nil; id, err = ebpf.ProgramGetNextID(id) {
		program, gone := ebpf.NewProgramFromID(id)
		if gone != nil {
			continue
		}
		info, errInfo := program.Info()
		stats, errStats := program.Stats()
		if errInfo == nil && errStats == nil {
			all[id] = totals{info.Name, info.Type, *stats}
		}
		_ = program.Close()
	}
	return all
}
