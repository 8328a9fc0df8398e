package need

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
)

// recorder notes how a test ends.
type recorder struct {
	testing.TB
	outcome string
}

func (r *recorder) Skip(args ...any)  { r.end("skips: ", args) }
func (r *recorder) Fatal(args ...any) { r.end("fails: ", args) }

func (r *recorder) end(how string, args []any) {
	r.outcome = how + fmt.Sprint(args...)
	runtime.Goexit()
}

func TestOutcomes(t *testing.T) {
	needs := map[string]func(testing.TB){
		"program":         func(t testing.TB) { Programs(t, "sh") },
		"missing program": func(t testing.TB) { Programs(t, "sh", "absent") },
		"tool":            func(t testing.TB) { Tool(t, "../go.mod") },
		"missing tool":    func(t testing.TB) { Tool(t, "absent") },
	}
	for _, c := range []struct{ setup, need, want string }{
		{"", "tool", "runs"},
		{"", "missing tool", "skips: left out: needs build/absent (make tools)"},
		{"", "missing program", "skips: left out: needs the program absent"},
		{basic, "program", "runs"},
		{basic, "missing program", "skips"},
		{basic, "tool", "skips: left out: needs the tools of make test-full"},
		{full, "tool", "runs"},
		{full, "missing tool", "fails"},
		{full, "missing program", "fails"},
	} {
		t.Setenv(setupVariable, c.setup)
		r := &recorder{TB: t, outcome: "runs"}
		var test sync.WaitGroup
		test.Go(func() { needs[c.need](r) })
		test.Wait()
		if !strings.HasPrefix(r.outcome, c.want) {
			t.Errorf("setup %q with a %s: the test %s, want: %s", c.setup, c.need, r.outcome, c.want)
		}
	}
}
