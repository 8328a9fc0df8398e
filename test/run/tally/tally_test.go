package main

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"
)

// goTest records a run of the real go test, and returns what a user sees of it.
func goTest(t *testing.T, all outcomes, args ...string) string {
	events, _ := exec.Command("go", append([]string{"test", "-json", "-count=1", "-vet=off"}, args...)...).Output()
	var out, file bytes.Buffer
	if err := record(bytes.NewReader(events), &out, &file, false); err != nil {
		t.Fatal(err)
	}
	if err := all.add(file.Bytes()); err != nil {
		t.Fatal(err)
	}
	all.printSum(&out)
	return out.String()
}

func TestEveryKindOfFailureIsShownAndCounted(t *testing.T) {
	got := goTest(t, outcomes{}, "./testdata/mixed", "./testdata/broken", "./testdata/exits")
	for _, want := range []string{"wrong answer", "undefined: misspelt", "last words", "1  needs a tool", "3 passed, 3 failed, 1 skipped"} {
		if !strings.Contains(got, want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
	if _, end, _ := strings.Cut(got, "needs a tool"); !strings.Contains(end, "wrong answer") {
		t.Errorf("want the error again at the end:\n%s", got)
	}
	if strings.Contains(got, "chatter") {
		t.Errorf("want no output of tests that did not fail:\n%s", got)
	}
}

func TestSecondRunTakesOnlyWhatWasLeftOut(t *testing.T) {
	all := outcomes{}
	goTest(t, all, "./testdata/mixed")
	var list strings.Builder
	all.printLeftOut(&list)
	name, pattern, _ := strings.Cut(strings.TrimSpace(list.String()), " ")
	t.Setenv("HAS_TOOL", "1")
	if got := goTest(t, outcomes{}, name, "-run", pattern); !strings.HasSuffix(got, "\n2 passed, 0 failed, 0 skipped\n") {
		t.Errorf("want only the subtest and its parent:\n%s", got)
	}
	if got := goTest(t, all, name, "-run", pattern); !strings.HasSuffix(got, "\n4 passed, 1 failed, 0 skipped\n") {
		t.Errorf("want each test of both runs counted once:\n%s", got)
	}
}
