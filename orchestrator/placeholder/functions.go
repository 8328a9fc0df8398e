package placeholder

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"text/template"
)

const (
	// growth is the maximum number of bytes that escaping or quoting produces for one byte. The
	// function js returns \u003C for "<".
	growth = 6
	// maxWidth limits the width and the precision of a printf verb.
	maxWidth = 100
)

// functions returns the functions for templates. They subtract the size of their arguments from
// e.work before they allocate memory.
func (e *Expander) functions() template.FuncMap {
	funcs := template.FuncMap{
		// As in Swarm, the separator is the first argument of join.
		"join": func(separator string, parts ...string) (string, error) {
			return withinLimit(e, size(parts)+len(parts)*len(separator), func() string { return strings.Join(parts, separator) })
		},
		"lower": func(s string) (string, error) {
			return withinLimit(e, len(s), func() string { return strings.ToLower(s) })
		},
		"upper": func(s string) (string, error) {
			return withinLimit(e, len(s), func() string { return strings.ToUpper(s) })
		},
		"printf": e.printf,
	}
	for name, format := range map[string]func(...any) string{
		"print": fmt.Sprint, "println": fmt.Sprintln,
		"html": template.HTMLEscaper, "js": template.JSEscaper, "urlquery": template.URLQueryEscaper,
	} {
		funcs[name] = func(args ...any) (string, error) {
			return withinLimit(e, growth*size(args), func() string { return format(args...) })
		}
	}
	for name, lookup := range e.lookups {
		funcs[name] = func(key string) (string, error) {
			value, err := lookup(key)
			if err != nil {
				return "", err
			}
			return withinLimit(e, len(value), func() string { return value })
		}
	}
	return funcs
}

// withinLimit calls do, which handles n bytes, if e.work is large enough.
func withinLimit(e *Expander, n int, do func() string) (string, error) {
	if e.work -= n; e.work < 0 {
		return "", ErrTooLarge
	}
	return do(), nil
}

// verb matches a printf verb with its flags, width and precision.
var verb = regexp.MustCompile(`%[-+# 0]*(\d*)(?:\.(\d*))?([a-zA-Z%]?)`)

// printf is fmt.Sprintf with a limit for the width of verbs.
func (e *Expander) printf(format string, args ...any) (string, error) {
	padding := 0
	for _, m := range verb.FindAllStringSubmatch(format, -1) {
		if m[3] == "" { // an argument index, a width from the arguments, or no verb
			return "", errors.New("printf only accepts verbs such as %s, %q, %d and %05d")
		}
		for _, digits := range m[1:3] {
			n, err := strconv.Atoi("0" + digits)
			if err != nil || n > maxWidth {
				return "", fmt.Errorf("printf accepts no width or precision above %d", maxWidth)
			}
			padding += n
		}
	}
	return withinLimit(e, growth*(len(format)+size(args))+padding, func() string { return fmt.Sprintf(format, args...) })
}

// scalar is the approximate length of a number or a boolean as text.
const scalar = 32

// size returns at least the approximate length of the values as text.
func size(v any) int { return sizeOf(reflect.ValueOf(v)) }

func sizeOf(v reflect.Value) int {
	n := scalar
	switch v.Kind() { //nolint:exhaustive // all others are scalars or do not occur in values
	case reflect.String:
		n += v.Len()
	case reflect.Interface, reflect.Pointer:
		n += sizeOf(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			n += sizeOf(v.Index(i))
		}
	case reflect.Map:
		for k, value := range v.Seq2() {
			n += sizeOf(k) + sizeOf(value)
		}
	case reflect.Struct:
		for _, field := range v.Fields() {
			n += sizeOf(field)
		}
	}
	return n
}
