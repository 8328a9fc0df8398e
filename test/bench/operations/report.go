package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"time"
)

const (
	// noise is the factor by which equal figures may differ.
	noise = 1.6
	// negligible is the time below which growth does not count.
	negligible = 20 * time.Millisecond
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

type figure struct {
	operation, system string
	size              int
}

// report collects measurements. The zero value is ready for use.
type report struct {
	operations map[string]operation
	times      map[figure][]time.Duration
}

func (r *report) add(op operation, system string, size int, took time.Duration) {
	fmt.Fprintf(os.Stderr, "%s, size %d: %s: %v\n", op.name, size, system, took.Round(time.Millisecond))
	if r.times == nil {
		r.operations, r.times = map[string]operation{}, map[figure][]time.Duration{}
	}
	f := figure{op.name, system, size}
	r.operations[op.name], r.times[f] = op, append(r.times[f], took)
}

// median returns zero if there is no measurement.
func (r *report) median(f figure) time.Duration {
	if all := slices.Sorted(slices.Values(r.times[f])); len(all) > 0 {
		return all[len(all)/2]
	}
	return 0
}

// row has the medians of an operation. Those of other systems are at the largest size that was measured.
type row struct {
	operation
	usual, large, peer, base time.Duration
}

func (r row) ratioTo(other time.Duration) float64 {
	if other == 0 {
		return 0
	}
	return float64(cmp.Or(r.large, r.usual)) / float64(other)
}

func (r row) outgrowsInput() bool {
	allowed := noise
	if r.grows {
		allowed *= large / usual
	}
	return r.usual > 0 && r.large > negligible && float64(r.large) > allowed*float64(r.usual)
}

// print writes the worst ratios first. It returns an error for each operation that grows faster than its input.
func (r *report) print(w io.Writer) (err error) {
	var rows []row
	for _, name := range slices.Sorted(maps.Keys(r.operations)) {
		next := row{operation: r.operations[name], usual: r.median(figure{name, ours, usual}), large: r.median(figure{name, ours, large})}
		size := usual
		if next.large > 0 {
			size = large
		}
		next.peer, next.base = r.median(figure{next.operation.peer, peer, size}), r.median(figure{name, base, size})
		rows = append(rows, next)
	}
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Compare(b.ratioTo(b.peer), a.ratioTo(a.peer)) })
	fmt.Fprint(w, "| | usual, ms | large, ms | peer, ms | ratio | goal | ratio to the base |\n|---|---|---|---|---|---|---|\n")
	ms := func(d time.Duration) string { return cell("%.0f", d.Seconds()*1000) }
	for _, x := range rows {
		fmt.Fprintf(w, "| %s | %s | %s | %s | %s | %s | %s |\n", x.name, ms(x.usual), ms(x.large), ms(x.peer),
			cell("%.2f", x.ratioTo(x.peer)), cell("%g", x.goal), cell("%.2f", x.ratioTo(x.base)))
		if x.outgrowsInput() {
			err = errors.Join(err, fmt.Errorf("%s grows faster than its input: from %s ms to %s", x.name, ms(x.usual), ms(x.large)))
		}
	}
	return err
}

func cell(format string, value float64) string {
	if value == 0 {
		return ""
	}
	return fmt.Sprintf(format, value)
}
