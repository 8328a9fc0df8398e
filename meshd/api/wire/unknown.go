package wire

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// meshd offers the engine's version of the API, which may have fields that meshd does not know. Docker ignores such fields, and so does
// meshd, but it says so.

const (
	// warningPrefix begins a value of the header Warning (RFC 7234), whose quoted text follows.
	warningPrefix = "299 meshd "
	maxUnknown    = 10
)

// WarnOfUnknown adds a header Warning for each field of a JSON body that is not empty, and that v has no place for.
func WarnOfUnknown(w http.ResponseWriter, body []byte, v any) {
	var tree any
	if json.Unmarshal(body, &tree) != nil {
		return
	}
	found := map[string]bool{}
	findUnknown(found, "", tree, reflect.TypeOf(v))
	paths := slices.Sorted(maps.Keys(found))
	for _, path := range paths[:min(len(paths), maxUnknown)] {
		Warn(w, fmt.Sprintf("the field %.200s is ignored, because this version of meshd does not know it", path[1:]))
	}
}

// Warn adds a text to the header Warning of a response.
func Warn(w http.ResponseWriter, text string) {
	w.Header().Add("Warning", warningPrefix+strconv.QuoteToASCII(text))
}

// Warnings returns the texts that Warn has added, for responses whose bodies have a place for them.
func Warnings(w http.ResponseWriter) (texts []string) {
	for _, value := range w.Header().Values("Warning") {
		text, err := strconv.Unquote(strings.TrimPrefix(value, warningPrefix))
		if err == nil {
			texts = append(texts, text)
		}
	}
	return texts
}

func findUnknown(found map[string]bool, path string, value any, t reflect.Type) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()) {
		return
	}
	members, _ := value.(map[string]any)
	elements, _ := value.([]any)
	switch kind := t.Kind(); {
	case kind == reflect.Slice:
		for _, element := range elements {
			findUnknown(found, path, element, t.Elem())
		}
	case kind == reflect.Map:
		for _, member := range members {
			findUnknown(found, path, member, t.Elem())
		}
	case kind == reflect.Struct && len(members) > 0:
		fields := fieldsOf(t)
		for name, member := range members {
			if field, known := fields[FoldName(name)]; known {
				findUnknown(found, path+"."+name, member, field)
			} else if !isEmpty(member) {
				found[path+"."+name] = true
			}
		}
	}
}

// fieldsOf returns the types of a struct's fields by their folded names in JSON.
func fieldsOf(t reflect.Type) map[string]reflect.Type {
	fields := map[string]reflect.Type{}
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" && !f.Anonymous {
			name = f.Name
		}
		if name != "" && f.IsExported() {
			fields[FoldName(name)] = f.Type
		}
	}
	return fields
}

// isEmpty reports whether a decoded value is zero, or is an object that has only such values.
func isEmpty(value any) bool {
	switch value := value.(type) {
	case map[string]any:
		return !slices.ContainsFunc(slices.Collect(maps.Values(value)), func(member any) bool { return !isEmpty(member) })
	case []any:
		return len(value) == 0
	}
	return value == nil || reflect.ValueOf(value).IsZero()
}
