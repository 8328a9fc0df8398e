package changelog

import (
	"encoding/json"
	"reflect"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// encoding/json cannot include an encoded value as it is. It checks and copies a json.RawMessage each time, which costs as much as
// encoding the value (see BenchmarkEncode). So the fields that sessions share are put in front of those that it encodes.

// encodedField is a field of a struct in JSON.
type encodedField struct {
	index []int
	text  []byte // name and value
}

// encodeFields encodes the fields of a struct that are set. Their tags must omit empty values, and not rename them.
func encodeFields(value any) (out []encodedField, err error) {
	v := reflect.ValueOf(value)
	for _, f := range reflect.VisibleFields(v.Type()) {
		field := v.FieldByIndex(f.Index)
		if f.Anonymous || field.IsZero() || field.Kind() == reflect.Slice && field.Len() == 0 {
			continue
		}
		text, err := json.Marshal(map[string]any{f.Name: field.Interface()})
		if err != nil {
			return nil, err
		}
		out = append(out, encodedField{f.Index, text[1 : len(text)-1]})
	}
	return out, nil
}

// AddFields adds the fields of value to the object that out ends in. value is a copy of common.Value in which more fields may be
// set and lists may be longer. Only these additions are encoded.
func AddFields[T any](out *rpc.Parts, value T, common *Delta[T]) error {
	fields, err := common.encoded()
	if err != nil {
		return err
	}
	for _, f := range fields {
		own, base := reflect.ValueOf(&value).Elem().FieldByIndex(f.index), reflect.ValueOf(&common.Value).Elem().FieldByIndex(f.index)
		if own.Kind() == reflect.Slice && own.Len() > base.Len() {
			more, err := json.Marshal(own.Slice(base.Len(), own.Len()).Interface())
			if err != nil {
				return err
			}
			out.AddElements(f.text[:len(f.text)-len("]")])
			out.AddElements(more[len("["):])
		} else {
			out.AddElements(f.text)
		}
		own.SetZero()
	}
	text, err := json.Marshal(&value)
	if err == nil {
		out.AddElements(text[1 : len(text)-1])
	}
	return err
}
