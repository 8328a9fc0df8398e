package rpc

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// UnmarshalAnswer decodes the answer of a node. It returns an error if lists and maps have more
// elements than allowed in a request.
func UnmarshalAnswer(data []byte, v any) error {
	if countElements(data, v, maxElements) > maxElements {
		return fmt.Errorf("the lists and maps of the response have more than %d elements", maxElements)
	}
	return json.Unmarshal(data, v)
}

// ExceedsElements reports whether the lists and objects of a JSON text together have more than limit elements and members. They
// take up to 200 times as much memory as their text.
func ExceedsElements(data []byte, limit int) bool { return countElements(data, nil, limit) > limit }

// maxDepth is the maximum nesting depth of encoding/json.
const maxDepth = 10_000

// container is an open array or object.
type container struct {
	*shape
	array bool
	// expectName is set if the next string is the name of a member.
	expectName bool
}

// countElements returns the number of elements in the lists and maps that json.Unmarshal creates
// for v, or more than limit if they exceed it. An element may have only 2 bytes of text but need
// 100 times as much memory, because any value can be decoded into a struct, even null.
//
// Fields of structs are not counted, because their memory does not depend on the text. An object
// counts as a map unless it is certain that it is decoded into a struct.
func countElements(data []byte, v any, limit int) int {
	open := []container{{shape: &shape{}}} // the first one contains the whole text
	next := reflect.TypeOf(v)              // type of the next value
	count := 0
	for i := 0; i < len(data) && count <= limit; i++ {
		switch data[i] {
		case '"':
			in, begin := &open[len(open)-1], i+1
			i = endOfString(data, begin)
			if !in.expectName {
				continue
			}
			in.expectName = false
			var field bool
			if next, field = in.member(data[begin:i]); !field {
				count++
			}
		case '[', '{':
			if len(open) > maxDepth {
				return limit + 1
			}
			in := container{shape: shapeOf(next), array: data[i] == '[', expectName: data[i] == '{'}
			open = append(open, in)
			if in.array {
				next = in.element
				count++ // an empty array counts as one element, because it takes memory, too
			}
		case ']', '}':
			open = open[:max(len(open)-1, 1)]
		case ',':
			in := &open[len(open)-1]
			in.expectName = !in.array
			if in.array {
				next = in.element
				count++
			}
		}
	}
	return count
}

// endOfString returns the index of the closing quote of the string that starts at i, or the
// length of the text.
func endOfString(data []byte, i int) int {
	for ; i < len(data) && data[i] != '"'; i++ {
		if data[i] == '\\' {
			i++
		}
	}
	return min(i, len(data))
}
