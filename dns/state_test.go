package dns

import (
	"reflect"
	"testing"
)

// A new field of Name must not go unnoticed when names are compared.
func TestEveryFieldOfANameIsCompared(t *testing.T) {
	for field := range reflect.TypeFor[Name]().Fields() {
		var changed Name
		value := reflect.ValueOf(&changed).Elem().FieldByIndex(field.Index)
		isList := value.Kind() == reflect.Slice
		switch {
		case isList:
			value.Set(reflect.MakeSlice(field.Type, 1, 1))
		case value.CanInt():
			value.SetInt(1)
		default:
			value.SetBool(true)
		}
		if unchanged(Name{}, changed) || unchanged(changed, Name{}) {
			t.Errorf("unchanged ignores %s", field.Name)
		}
		if isList && changed.sameRecords(Name{}) {
			t.Errorf("sameRecords ignores %s", field.Name)
		}
	}
}
