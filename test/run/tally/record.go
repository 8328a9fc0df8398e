package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/meshd/meshd/test/support/need"
)

// slowSeconds is the duration from which a test that passes gets a line of its own. A suite of labs would be silent for minutes otherwise.
const slowSeconds = 20

// errorLines is how much of a test's errors the sum repeats.
const errorLines = 6

// event is a line of go test -json; see go doc test2json.
type event struct {
	test
	Action, Output, OutputType string
	Elapsed                    float64
}

var (
	// framing matches what go test prints only because of -json.
	framing = regexp.MustCompile(`^(=== [A-Z]+ |\s*--- (PASS|FAIL|SKIP): |PASS\n)`)
	logLine = regexp.MustCompile(`(?m)^ +\S+\.go:\d+: `)
)

// recorder prints what go test prints without -v, but as soon as a test ends.
type recorder struct {
	out      io.Writer
	outcomes *json.Encoder
	// running has the output of the tests and packages that have not ended.
	running map[test][]string
	// errors has the first lines that those tests have reported as errors.
	errors map[test][]string
	// blamed are the packages in which a test has failed.
	blamed map[string]bool
}

func record(events io.Reader, out, outcomes io.Writer, verbose bool) error {
	r := recorder{
		out: out, outcomes: json.NewEncoder(outcomes), running: map[test][]string{}, errors: map[test][]string{}, blamed: map[string]bool{},
	}
	if verbose {
		r.out = io.Discard
	}
	lines := bufio.NewScanner(events)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		var e event
		if json.Unmarshal(lines.Bytes(), &e) != nil {
			e = event{Output: lines.Text() + "\n"}
		}
		if verbose || e.Package == "" { // the compiler's errors have no package
			fmt.Fprint(out, e.Output)
		}
		if err := r.handle(e); err != nil {
			return err
		}
	}
	return lines.Err()
}

func (r recorder) handle(e event) error {
	switch e.Action {
	case "run":
		r.running[e.test] = nil
	case "output":
		if !framing.MatchString(e.Output) {
			r.running[e.test] = append(r.running[e.test], e.Output)
		}
		if strings.HasPrefix(e.OutputType, "error") && len(r.errors[e.test]) < errorLines {
			r.errors[e.test] = append(r.errors[e.test], e.Output)
		}
	case passed, failed, skipped:
		if e.Test == "" {
			return r.endPackage(e)
		}
		return r.endTest(e)
	}
	return nil
}

func (r recorder) endTest(e event) error {
	output := r.running[e.test]
	delete(r.running, e.test)
	result := outcome{test: e.test, Action: e.Action}
	switch {
	case e.Action == failed:
		r.blamed[e.Package], result.Errors = true, r.errors[e.test]
		fmt.Fprintf(r.out, "--- FAIL: %s (%.2fs)\n%s", e.Test, e.Elapsed, strings.Join(output, ""))
	case e.Action == skipped:
		result.Reason = skipReason(output)
	case e.Elapsed >= slowSeconds && !strings.Contains(e.Test, "/"):
		fmt.Fprintf(r.out, "--- PASS: %s (%.0fs)\n", e.Test, e.Elapsed)
	}
	return r.outcomes.Encode(result)
}

// endPackage counts the tests that a panic or a timeout has interrupted as failed. If no test explains a failure, it counts the package.
func (r recorder) endPackage(e event) error {
	output := r.running[e.test]
	delete(r.running, e.test)
	if e.Action == passed && len(output) > 0 {
		fmt.Fprint(r.out, output[len(output)-1])
	}
	if e.Action != failed {
		return nil
	}
	for t := range r.running {
		if t.Package != e.Package {
			continue
		}
		if err := r.endTest(event{test: t, Action: failed}); err != nil {
			return err
		}
	}
	fmt.Fprint(r.out, strings.Join(output, ""))
	if r.blamed[e.Package] {
		return nil
	}
	return r.outcomes.Encode(outcome{test: e.test, Action: failed})
}

// skipReason returns the message of package need, or else what a test has logged last. A cleanup may log after the skip.
func skipReason(output []string) (reason string) {
	for _, message := range logLine.Split(strings.Join(output, ""), -1) {
		reason = strings.Join(strings.Fields(message), " ")
		if strings.HasPrefix(reason, need.Prefix) {
			break
		}
	}
	return reason
}
