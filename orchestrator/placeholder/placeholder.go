// Package placeholder expands the templates in a service's spec, secrets and configs. They
// can contain the same values as in Swarm, such as {{.Node.Hostname}}-{{.Task.Slot}}. The
// node that runs a task expands all of its templates. Managers and other nodes expand
// hostnames, to answer DNS queries for them.
//
// Every user who can create a service can write templates, and they are executed inside the
// daemon, so their cost is limited. They can contain values, conditions, variables and
// functions, but no loops and no nested templates (check.go). An Expander limits the total
// output of a task's templates and the number of bytes that their functions handle
// (functions.go).
package placeholder

import (
	"errors"
	"fmt"
	"strings"
	"text/template"

	"github.com/moby/moby/api/types/swarm"
)

// MaxSpec limits the total output in bytes of the templates in a container spec. Linux does not
// accept a larger environment (execve(2): a quarter of the stack limit, which is 8 MiB by
// default).
const MaxSpec = 2 << 20

// workFactor is the number of bytes that functions may handle for each byte of the output
// limit.
const workFactor = 16

// ErrTooLarge is returned if templates exceed the limit for their output or for the bytes that
// their functions handle.
var ErrTooLarge = errors.New("the result of the template is too large")

// Values are the values that templates can refer to. It must not have methods, because
// templates could call them.
type Values struct {
	Service struct {
		ID, Name string
		Labels   map[string]string
	}
	Node struct {
		ID, Hostname string
		Platform     swarm.Platform
	}
	Task struct{ ID, Name, Slot string }
}

// Lookup returns the value for a name, such as an environment variable.
type Lookup func(name string) (string, error)

// Expander expands the templates of one task, with common limits for all of them. It must not
// be used concurrently.
type Expander struct {
	Values
	lookups map[string]Lookup
	// written is the number of bytes that the templates may still output, and work the number
	// that their functions may still handle.
	written, work int
	// nodes is the number of parts of the templates so far.
	nodes int
}

// NewExpander returns an Expander that limits the total output to limit bytes. Templates can
// call the lookups by their names.
func NewExpander(v Values, limit int, lookups map[string]Lookup) *Expander {
	return &Expander{Values: v, lookups: lookups, written: limit, work: limit * workFactor}
}

// Expand expands a template. Errors may contain parts of the text, as those of text/template
// do.
func (e *Expander) Expand(text string) (string, error) {
	t, err := e.parse(text)
	if err != nil {
		return "", err
	}
	return e.run(t)
}

func (e *Expander) run(t *template.Template) (string, error) {
	var out strings.Builder
	if err := t.Execute(writer{e, &out}, e.Values); err != nil {
		return "", err
	}
	return out.String(), nil
}

// writer subtracts the output of a template from the limit of its expander.
type writer struct {
	e   *Expander
	out *strings.Builder
}

func (w writer) Write(p []byte) (int, error) {
	if w.e.written -= len(p); w.e.written < 0 {
		return 0, ErrTooLarge
	}
	return w.out.Write(p)
}

// Expand expands a template in a service's spec. Errors contain the beginning of the text.
func Expand(text string, v Values) (string, error) {
	return NewExpander(v, MaxSpec, nil).expandQuoted(text)
}

func (e *Expander) expandQuoted(text string) (string, error) {
	if !strings.Contains(text, "{{") {
		return text, nil
	}
	out, err := e.Expand(text)
	if err != nil {
		return "", quoted(text, err)
	}
	return out, nil
}

// maxQuoted limits the part of a template in an error, in bytes.
const maxQuoted = 200

func quoted(text string, err error) error {
	if len(text) > maxQuoted {
		text = text[:maxQuoted] + "..."
	}
	return fmt.Errorf("template %q: %w", text, err)
}

const (
	// maxHostname limits the length of an expanded hostname. Names in DNS have up to 253 bytes.
	maxHostname = 4 << 10
	// maxHostnameText limits the length of a hostname's template. Managers parse it again after
	// each change of a task.
	maxHostnameText = 1 << 10
)

// ExpandPlain expands a template that is also expanded on nodes which do not run the task. It
// may only contain values and the functions join, lower, upper and index.
func ExpandPlain(text string, v Values) (string, error) {
	if !strings.Contains(text, "{{") {
		return text, nil
	}
	if len(text) > maxHostnameText {
		return "", quoted(text, ErrTooLarge)
	}
	e := NewExpander(v, maxHostname, nil)
	t, err := e.parse(text)
	if err == nil && !isPlain(t) {
		err = errNotPlain
	}
	out := ""
	if err == nil {
		out, err = e.run(t)
	}
	if err != nil {
		return "", quoted(text, err)
	}
	return out, nil
}
