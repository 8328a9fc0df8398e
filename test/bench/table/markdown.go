package table

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/test/bench/stats"
)

// Head begins a table, after an empty line.
func Head(w io.Writer, columns ...string) {
	fmt.Fprintln(w)
	Row(w, columns...)
	fmt.Fprintln(w, strings.Repeat("|---", len(columns))+"|")
}

// Row writes a row.
func Row(w io.Writer, cells ...string) { fmt.Fprintf(w, "| %s |\n", strings.Join(cells, " | ")) }

// Median formats the median of the rounds, or returns "" if there is none.
func Median(v []float64) string {
	if len(v) == 0 {
		return ""
	}
	return number(stats.Median(v))
}

// Spread formats the median of the rounds with their range, or returns "" if there is none.
func Spread(v []float64) string {
	if len(v) == 0 {
		return ""
	}
	return fmt.Sprintf("%s (%s-%s)", Median(v), number(slices.Min(v)), number(slices.Max(v)))
}

// Ratio formats the median of the rounds' ratios, or returns "" if there is none.
func Ratio(v, to []float64) string {
	if stats.Ratios(v, to) == nil {
		return ""
	}
	return fmt.Sprintf("%.2f", stats.Ratio(v, to))
}

// Goal formats a ratio that meshd aims at, or returns "" for zero.
func Goal(ratio float64) string {
	if ratio == 0 {
		return ""
	}
	return fmt.Sprint(ratio)
}

// number formats a value with at least three significant digits.
func number(v float64) string {
	if v >= 100 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 3, 64)
}
