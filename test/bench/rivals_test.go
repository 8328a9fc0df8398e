package main

import (
	"strings"
	"testing"
)

func TestChooseSteps(t *testing.T) {
	for names, want := range map[string]string{
		"":              "create engine web idle requests update container worker end",
		"update,create": "create web update end",
	} {
		steps, err := chooseSteps(names)
		var got []string
		for _, s := range steps {
			got = append(got, s.name)
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q: %q, %v; want %s", names, got, err, want)
		}
	}
	if _, err := chooseSteps("create,speed"); err == nil {
		t.Error("an unknown name was accepted")
	}
}

func TestGoalOf(t *testing.T) {
	if got := goalOf("name of a service, DNS queries/s"); got != 8 {
		t.Errorf("got %v, want 8", got)
	}
}
