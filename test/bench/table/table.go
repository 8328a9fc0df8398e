// Package table collects the figures of a benchmark, prints them as Markdown, and decides whether a build is worse than its base.
//
// A [Table] compares two systems. Benchmarks with another layout write theirs with [Head] and [Row].
package table

import (
	"fmt"
	"io"
	"os"
	"slices"
)

// Table has a row for each figure, and a column for each system with the values of all rounds. The zero value is ready for Add.
type Table struct {
	// Columns are the two systems that Print compares.
	Columns [2]string
	// Rows are the figures that are printed, in this order. Add appends new ones.
	Rows []string

	values map[cell][]float64
}

type cell struct{ row, column string }

// New returns a table with two columns. The given rows come first if they have values.
func New(first, second string, rows ...string) *Table {
	return &Table{Columns: [2]string{first, second}, Rows: rows}
}

// Add adds the value of one round and prints it to stderr.
func (t *Table) Add(row, column string, value float64) {
	fmt.Fprintf(os.Stderr, "%s: %s: %s\n", row, column, number(value))
	if !slices.Contains(t.Rows, row) {
		t.Rows = append(t.Rows, row)
	}
	if t.values == nil {
		t.values = map[cell][]float64{}
	}
	t.values[cell{row, column}] = append(t.Values(row, column), value)
}

// Values returns the values of all rounds.
func (t *Table) Values(row, column string) []float64 { return t.values[cell{row, column}] }

// Print writes each row with the median and range of both columns, the ratio of the second to the first, and the goal for that ratio.
func (t *Table) Print(w io.Writer, goalOf func(row string) float64) {
	Head(w, "", t.Columns[0], t.Columns[1], "ratio", "goal")
	for _, row := range t.Rows {
		if first, second := t.Values(row, t.Columns[0]), t.Values(row, t.Columns[1]); len(first)+len(second) > 0 {
			Row(w, row, Spread(first), Spread(second), Ratio(second, first), Goal(goalOf(row)))
		}
	}
}
