// Package terminal prints tables and prompts the user. It also escapes control characters in text that comes from the cluster, so that a
// name or a log line cannot send commands to the user's terminal.
package terminal

import (
	"fmt"
	"reflect"
	"strings"
	"unicode"
)

// Printable returns text with control characters escaped as in Go strings, such as \n and \x1b,
// so that a terminal does not interpret them.
func Printable(text string) string { return escapeControls(text, "") }

// PrintableLines is like Printable, but keeps line breaks.
func PrintableLines(text string) string { return escapeControls(text, "\n") }

// printableText is like Printable, but keeps line breaks and tabs.
func printableText(text string) string {
	return escapeControls(strings.ReplaceAll(text, "\r\n", "\n"), "\n\t")
}

// escapeControls escapes control characters except those in keep.
func escapeControls(text, keep string) string {
	escaped := func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune(keep, r) }
	if !strings.ContainsFunc(text, escaped) {
		return text
	}
	var out strings.Builder
	for _, r := range text {
		if !escaped(r) {
			out.WriteRune(r)
			continue
		}
		quoted := fmt.Sprintf("%+q", string(r))
		out.WriteString(quoted[1 : len(quoted)-1])
	}
	return out.String()
}

// MakePrintable escapes all strings in the value that pointer points to.
func MakePrintable(pointer any) { printableValue(reflect.ValueOf(pointer)) }

func printableValue(v reflect.Value) {
	switch v.Kind() { //nolint:exhaustive // other kinds contain no strings
	case reflect.String:
		if v.CanSet() {
			v.SetString(Printable(v.String()))
		}
	case reflect.Pointer:
		printableValue(v.Elem())
	case reflect.Interface:
		if v.CanSet() && !v.IsNil() {
			v.Set(printableCopy(v.Elem()))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				printableValue(v.Field(i))
			}
		}
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		for i := range v.Len() {
			printableValue(v.Index(i))
		}
	case reflect.Map:
		printableMap(v)
	}
}

// printableMap replaces keys and values, because they cannot be changed in place.
func printableMap(m reflect.Value) {
	keys := m.MapKeys()
	values := make([]reflect.Value, len(keys))
	for i, k := range keys {
		values[i] = printableCopy(m.MapIndex(k))
		m.SetMapIndex(k, reflect.Value{})
	}
	for i, k := range keys {
		m.SetMapIndex(printableCopy(k), values[i])
	}
}

func printableCopy(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	printableValue(c)
	return c
}
