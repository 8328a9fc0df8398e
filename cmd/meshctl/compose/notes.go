package compose

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// ignore records that a key of a service has no effect.
func (r *stackConfig) ignore(service, key string) { r.ignoreAt("services."+service+"."+key, key) }

// ignoreAt records that the key at a path has no effect. "stack deploy" prints only its short name.
func (r *stackConfig) ignoreAt(path, short string) {
	r.ignored, r.notes = append(r.ignored, short), append(r.notes, path+": it has no effect in a cluster")
}

// printNotes prints the notes with their files and lines.
func (r *stackConfig) printNotes(w io.Writer) {
	r.source.warnOfValues(w)
	for _, note := range slices.Compact(slices.Sorted(slices.Values(r.notes))) {
		fmt.Fprintln(w, "Note: "+terminal.Printable(r.source.addLocation(errors.New(note)).Error()))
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

// addLocations calls addLocation for each of several joined errors.
func (s *composeSource) addLocations(err error) error {
	joined, ok := err.(interface{ Unwrap() []error }) //nolint:errorlint // an error around them has its own text
	if !ok {
		return s.addLocation(err)
	}
	var all []error
	for _, one := range joined.Unwrap() {
		all = append(all, s.addLocations(one))
	}
	return errors.Join(all...)
}
