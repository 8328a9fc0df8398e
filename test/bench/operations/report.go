package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/test/bench/stats"
	"github.com/meshd/meshd/test/bench/table"
)

const (
	// noise is the factor by which equal figures of the two sizes may differ. Their rounds are not paired, so no t-test applies.
	noise = 1.6
	// negligible is the time in milliseconds below which growth does not count.
	negligible = 20
)

// operation is a row of the report.
type operation struct {
	// peer is the name of the peer's operation that does the same, or "".
	name, peer string
	// goal is the ratio to the peer that meshd aims at.
	goal float64
	// grows is set if the input grows with the size.
	grows bool
}

// report collects measurements. The zero value is ready for use.
type report struct {
	operations map[string]operation
	times      table.Table // in milliseconds
}

func column(system string, size int) string { return fmt.Sprintf("%s, size %d", system, size) }

func (r *report) add(op operation, system string, size int, took time.Duration) {
	if r.operations == nil {
		r.operations = map[string]operation{}
	}
	r.operations[op.name] = op
	r.times.Add(op.name, column(system, size), took.Seconds()*1000)
}

// row has the rounds of an operation. The systems are compared at the largest size that was measured.
type row struct {
	operation
	usual, large     []float64
	ours, peer, base []float64
}

func (r *report) row(op operation) row {
	rounds := func(name, system string, size int) []float64 { return r.times.Values(name, column(system, size)) }
	size := large
	if rounds(op.name, ours, large) == nil {
		size = usual
	}
	return row{
		operation: op, usual: rounds(op.name, ours, usual), large: rounds(op.name, ours, large),
		ours: rounds(op.name, ours, size), peer: rounds(op.peer, peer, size), base: rounds(op.name, base, size),
	}
}

// checkGrowth returns an error if the operation grows faster than its input.
func (r row) checkGrowth() error {
	from, to, allowed := stats.Median(r.usual), stats.Median(r.large), noise
	if r.grows {
		allowed *= large / usual
	}
	if from > 0 && to > negligible && to > allowed*from {
		return fmt.Errorf("%s grows faster than its input: from %.0f ms to %.0f", r.name, from, to)
	}
	return nil
}

// print writes the worst ratios first. It returns an error for each operation that grows faster than its input.
func (r *report) print(w io.Writer) (err error) {
	var rows []row
	for _, name := range slices.Sorted(maps.Keys(r.operations)) {
		rows = append(rows, r.row(r.operations[name]))
	}
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Compare(stats.Ratio(b.ours, b.peer), stats.Ratio(a.ours, a.peer)) })
	table.Head(w, "", "usual, ms", "large, ms", "peer, ms", "ratio", "goal", "ratio to the base")
	for _, x := range rows {
		table.Row(w, x.name, table.Median(x.usual), table.Median(x.large), table.Median(x.peer),
			table.Ratio(x.ours, x.peer), table.Goal(x.goal), table.Ratio(x.ours, x.base))
		err = errors.Join(err, x.checkGrowth())
	}
	return err
}
