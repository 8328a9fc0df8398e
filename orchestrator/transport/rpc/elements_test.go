package rpc

import (
	"encoding/json"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// sample contains the kinds of values in messages of nodes.
type sample struct {
	Embedded
	*Other `json:"named"`
	List   []sample
	Names  map[string]string
	Nested map[string][]map[int]*sample `json:"n,omitempty"`
	Any    any
	Text   json.RawMessage
	Addr   netip.Addr
	At     *time.Time
	Data   []byte
	Fixed  [2]sampleEnd
	Hidden []int `json:"-"`
}

type sampleEnd struct{ A, B, C []int }

type (
	Embedded struct {
		Twice string
		Inner map[string]int
	}
	Other struct{ Twice map[string]int }
)

func TestCountElements(t *testing.T) {
	for text, want := range map[string]int{
		`{}`:                            0,
		`{"Twice":"a","Data":"AAAA"}`:   0,
		`{"List":[{},{"Names":null}]}`:  2,
		`{"Names":{"a":"b","c":"{,["}}`: 2,
		`{"Inner":{"a":1,"b":2,"c":3}}`: 3,
		`{"named":{"Twice":{"a":1}}}`:   1,
		`{"n":{"a":[{"1":{"Names":{"x":"y"},"Twice":"z"},"2":null}]}}`: 5,
		`{"Any":{"a":{"b":[1,2]}}}`:                                    4,
		`{"Text":{"a":{"b":1}}}`:                                       2,
		`{"Fixed":[{"A":[1,2]},{"B":[]}]}`:                             5,
		// Names in other forms count as entries of a map. Nodes never send them.
		`{"names":{"a":"b"}}`:      2,
		`{"N\u0061mes":{"a":"b"}}`: 2,
		`{"Unknown":{"a":{}}}`:     2,
		// Malformed texts are rejected later.
		``: 0, `,`: 0, `]`: 0, `"`: 0, `{"a`: 1, `,"a"`: 1, `{"a\`: 1,
	} {
		if got := countElements([]byte(text), &sample{}, 100); got != want {
			t.Errorf("%s: counted %d elements, want %d", text, got, want)
		}
	}
	for _, deep := range []string{`{`, `{"a":`, `[`} {
		if got := countElements([]byte(strings.Repeat(deep, 1<<20)), new(any), 20_000); got != 20_001 {
			t.Errorf("%s without end: %d elements", deep, got)
		}
	}
}

// For messages of nodes, only the elements of lists and maps are counted, and no fields.
func TestCountElementsOfMessages(t *testing.T) {
	for _, v := range []any{
		&protocol.SessionRequest{}, &protocol.StatusReport{}, &protocol.AttachRequest{}, &protocol.AttachedReport{}, &protocol.Ack{},
		&protocol.DrainedRequest{}, &swarm.NodeDescription{},
	} {
		fill(reflect.ValueOf(v).Elem())
		text, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := countElements(text, v, 1000), elementsOf(reflect.ValueOf(v)); got != want {
			t.Errorf("%T: %d elements, want %d: %s", v, got, want, text)
		}
	}
}

// fill adds two elements to every list and map.
func fill(v reflect.Value) {
	if decodesItself(v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			fill(field)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		for i := range v.Len() {
			fill(v.Index(i))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for _, key := range []string{"a", "b"} {
			element := reflect.New(v.Type().Elem()).Elem()
			fill(element)
			v.SetMapIndex(reflect.ValueOf(key).Convert(v.Type().Key()), element)
		}
	}
}

// FuzzCountElements checks that no text is decoded to more elements than were counted.
func FuzzCountElements(f *testing.F) {
	for _, text := range []string{
		`{"Names":{"a":"b"},"List":[{"n":{"a":[{"1":{}}]}}],"Any":[{"a":[]}],"Fixed":[{"A":[1,2]}]}`,
		`{"NAMES":{"a":"b"},"naMe\u017f":{"c":"d"},"named":{"Twice":{"x":1}},"Inner":{"y":2},"Inner":{"z":3}}`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var v sample
		if json.Unmarshal(text, &v) != nil {
			return
		}
		if got, least := countElements(text, &v, len(text)), elementsOf(reflect.ValueOf(v)); got < least {
			t.Errorf("counted %d elements, got %d", got, least)
		}
	})
}

// elementsOf returns the number of elements of lists and maps in a value.
func elementsOf(v reflect.Value) (n int) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			n = elementsOf(v.Elem())
		}
	case reflect.Struct:
		for f, value := range v.Fields() {
			if f.IsExported() {
				n += elementsOf(value)
			}
		}
	case reflect.Map:
		for _, k := range slices.Collect(maps.Keys(maps.Collect(v.Seq2()))) {
			n += 1 + elementsOf(v.MapIndex(k))
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return 0
		}
		for i := range v.Len() {
			n += 1 + elementsOf(v.Index(i))
		}
	case reflect.Array:
		for i := range v.Len() {
			n += elementsOf(v.Index(i))
		}
	}
	return n
}
