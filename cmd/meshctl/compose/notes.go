package compose

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/orchestrator/label"
)

// warn prints the warnings of "stack" about settings that have no effect or change.
func (s *composeSource) warn(w io.Writer, ignored []specs.Key) {
	s.warnOfValues(w)
	if s.fallback == nil {
		s.warnOfCommands(w, label.CommentIn)
	} else {
		s.warnOfCommands(w, operatorIn)
	}
	var names []string
	for _, key := range ignored {
		names = append(names, key.Short)
	}
	slices.Sort(names)
	if len(names) > 0 {
		fmt.Fprintf(w, "Ignoring unsupported options: %s\n\n", terminal.Printable(strings.Join(slices.Compact(names), ", ")))
	}
}

// PrintNotes says how keys differ from Compose, with their files and lines.
func (o *Options) PrintNotes(w io.Writer, notes []translate.Note) {
	o.source.warnOfValues(w)
	o.source.printNotes(w, notes)
}

func (s *composeSource) printNotes(w io.Writer, notes []translate.Note) {
	var lines []string
	for _, note := range notes {
		lines = append(lines, note.Path+": "+note.Text)
	}
	slices.Sort(lines)
	for _, line := range slices.Compact(lines) {
		fmt.Fprintln(w, "Note: "+terminal.Printable(s.addLocation(errors.New(line)).Error()))
	}
}

// warnOfValues names the values that change because they lack quotes.
func (s *composeSource) warnOfValues(w io.Writer) {
	for _, text := range s.allFiles() {
		for _, warning := range text.warnings {
			fmt.Fprintln(w, "Warning: "+terminal.Printable(warning))
		}
	}
}

// Locate adds their files and lines to errors that begin with the path of a key.
func (o *Options) Locate(err error) error {
	joined, ok := err.(interface{ Unwrap() []error }) //nolint:errorlint // an error around them has its own text
	if !ok {
		return o.source.addLocation(err)
	}
	var all []error
	for _, one := range joined.Unwrap() {
		all = append(all, o.Locate(one))
	}
	return errors.Join(all...)
}
