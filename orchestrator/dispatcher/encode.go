package dispatcher

import (
	"encoding/json"
	"errors"
	"reflect"

	"github.com/meshd/meshd/orchestrator/protocol"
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

// addFields adds the fields of value to the object that out ends in. value is a copy of common.value in which more fields may be
// set and lists may be longer. Only these additions are encoded.
func addFields[T any](out *rpc.Parts, value T, common *shared[T]) error {
	fields, err := common.encoded()
	if err != nil {
		return err
	}
	for _, f := range fields {
		own, base := reflect.ValueOf(&value).Elem().FieldByIndex(f.index), reflect.ValueOf(&common.value).Elem().FieldByIndex(f.index)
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

// commonParts are the parts of a message that other sessions get, too.
type commonParts struct {
	roster   *shared[protocol.Message]
	networks []*shared[protocol.NetworkChange] // one for each of Message.Networks
}

// encode returns a message in JSON.
func (p commonParts) encode(m protocol.Message) (out rpc.Parts, err error) {
	out.Add("{")
	if len(m.Networks) > 0 {
		out.Add(`"Networks":[`)
		for i, n := range m.Networks {
			out.AddElements([]byte("{"))
			err = errors.Join(err, addFields(&out, n, p.networks[i]))
			out.Add("}")
		}
		out.Add("]")
		m.Networks = nil
	}
	err = errors.Join(err, addFields(&out, m, p.roster))
	out.Add("}\n")
	return out, err
}
