package placeholder

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"text/template"
)

// templateLine matches the line number in an error of text/template.
var templateLine = regexp.MustCompile(`^template: :(\d+)`)

// Redact removes the text of the template from an error of Check or Expander.Expand, because it
// may be secret. The line number and the errors of our own functions remain.
func Redact(err error) error {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return fmt.Errorf("its template is not allowed, %w", refused)
	}
	line := "?"
	if m := templateLine.FindStringSubmatch(err.Error()); m != nil {
		line = m[1]
	}
	if run, ok := errors.AsType[template.ExecError](err); ok {
		if cause := errors.Unwrap(run.Err); cause != nil {
			return fmt.Errorf("its template fails in line %s: %w", line, cause)
		}
		return fmt.Errorf("its template fails in line %s", line)
	}
	return fmt.Errorf("its template cannot be parsed, line %s", line)
}

// expandPrivate expands a value in place that may be a password with "{{" in it. Errors have its name instead of its text.
func (e *Expander) expandPrivate(name string, value *string) (err error) {
	if !strings.Contains(*value, "{{") {
		return nil
	}
	if *value, err = e.Expand(*value); err == nil {
		return nil
	}
	if !errors.As(err, new(template.ExecError)) && templateLine.MatchString(err.Error()) { // the parser quotes what it stops at
		err = Redact(err)
	}
	return fmt.Errorf("value of %.200q: %w", name, err)
}
