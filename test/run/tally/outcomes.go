package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/meshd/meshd/test/support/need"
)

// The actions with which go test reports the end of a test.
const (
	passed  = "pass"
	failed  = "fail"
	skipped = "skip"
)

// test names a test or a subtest. Without a Test, it names a package or a script.
type test struct{ Package, Test string }

// outcome is a line of the files that tally writes.
type outcome struct {
	test
	Action string
	Reason string   `json:",omitempty"`
	Errors []string `json:",omitempty"`
}

type outcomes map[test]outcome

// weight decides between two outcomes of one test, such as a skip in make test and a failure in make test-full.
func (o outcome) weight() int {
	if o.leftOut() {
		return 0
	}
	return 1 + slices.Index([]string{skipped, passed, failed}, o.Action)
}

func (o outcome) leftOut() bool { return strings.HasPrefix(o.Reason, need.Prefix) }

func readOutcomes(files []string) (outcomes, error) {
	all := outcomes{}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if err := all.add(data); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return all, nil
}

func (all outcomes) add(data []byte) error {
	for line := range bytes.Lines(data) {
		var o outcome
		if err := json.Unmarshal(line, &o); err != nil {
			return err
		}
		if o.weight() >= all[o.test].weight() {
			all[o.test] = o
		}
	}
	return nil
}

func (all outcomes) printLeftOut(w io.Writer) {
	patterns := map[string][]string{}
	for _, o := range all {
		if o.leftOut() {
			patterns[o.Package] = append(patterns[o.Package], "^"+strings.ReplaceAll(regexp.QuoteMeta(o.Test), "/", "$/^")+"$")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(patterns)) {
		slices.Sort(patterns[name])
		fmt.Fprintln(w, name, strings.Join(patterns[name], "|"))
	}
}

func (all outcomes) printSum(w io.Writer) {
	totals, reasons := map[string]int{}, map[string]int{}
	for _, o := range all {
		totals[o.Action]++
		switch {
		case o.Action != skipped:
		case strings.Contains(o.Reason, "make test-long"):
			reasons["part of make test-long"]++
		default:
			reasons[cmp.Or(strings.TrimPrefix(o.Reason, need.Prefix), "no reason given")]++
		}
	}
	if len(reasons) > 0 {
		fmt.Fprintln(w, "\nSKIPPED  REASON")
	}
	mostFirst := func(a, b string) int { return cmp.Or(reasons[b]-reasons[a], strings.Compare(a, b)) }
	for _, reason := range slices.SortedFunc(maps.Keys(reasons), mostFirst) {
		fmt.Fprintf(w, "%7d  %s\n", reasons[reason], reason)
	}
	all.printErrors(w)
	fmt.Fprintf(w, "\n%d passed, %d failed, %d skipped\n", totals[passed], totals[failed], totals[skipped])
}

// printErrors repeats why tests have failed, because CI may show only the end of the output.
func (all outcomes) printErrors(w io.Writer) {
	for _, t := range slices.SortedFunc(maps.Keys(all), func(a, b test) int { return strings.Compare(a.Test, b.Test) }) {
		if len(all[t].Errors) > 0 {
			fmt.Fprintf(w, "\n%s:\n", t.Test)
		}
		for _, line := range all[t].Errors {
			fmt.Fprintf(w, "%.400s\n", strings.TrimRight(line, "\n"))
		}
	}
}
