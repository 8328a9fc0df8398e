package meshd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"
)

// notedPart notes what is done to it. It is its own config.
type notedPart struct {
	id    int
	notes *[]string
	err   error // of opening it
}

func (p *notedPart) note(what string) { *p.notes = append(*p.notes, fmt.Sprint(what, " ", p.id)) }

func (p *notedPart) open(_ context.Context, cfg notedPart) error {
	*p = cfg
	p.note("open")
	return p.err
}

func (p *notedPart) start(_ context.Context, l *loops) {
	p.note("start")
	l.onStop(func() { p.note("stop") })
}

func (p *notedPart) close() { p.note("close") }

func TestFailedOpeningClosesWhatWasOpened(t *testing.T) {
	broken := errors.New("broken")
	for failing, want := range [][]string{
		{"open 0", "close 0"},
		{"open 0", "open 1", "close 1", "close 0"},
		{"open 0", "open 1", "open 2", "close 2", "close 1", "close 0"},
	} {
		var notes []string
		var all parts
		for id := range 3 {
			open[notedPart](t.Context(), &all, notedPart{id, &notes, map[int]error{failing: broken}[id]})
		}
		all.close()
		if all.err != broken || !slices.Equal(notes, want) {
			t.Errorf("part %d fails: got %v and %q, want %q", failing, all.err, notes, want)
		}
	}
}

func TestAllPartsStopBeforeOneCloses(t *testing.T) {
	var notes []string
	var all parts
	for id := range 2 {
		open[notedPart](t.Context(), &all, notedPart{id, &notes, nil})
	}
	stop := all.start(t.Context(), new(errgroup.Group))
	stop()
	all.close()
	want := []string{"open 0", "open 1", "start 0", "start 1", "stop 1", "stop 0", "close 1", "close 0"}
	if !slices.Equal(notes, want) {
		t.Errorf("got %q, want %q", notes, want)
	}
}
