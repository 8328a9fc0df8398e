// Package fields tests functions that compare structs field by field.
package fields

import (
	"reflect"
	"slices"
	"testing"
)

// Compared fails the test if same overlooks a change of any field of T, also of a nested or unexported one, apart from the ignored fields.
func Compared[T any](t *testing.T, same func(a, b T) bool, ignored ...string) {
	t.Helper()
	var zero, changed T
	if !same(zero, changed) {
		t.Fatalf("two zero values of %T differ", zero)
	}
	var visit func(v reflect.Value, path string)
	visit = func(v reflect.Value, path string) {
		for i := range v.NumField() {
			f := v.Type().Field(i)
			value := reflect.NewAt(f.Type, v.Field(i).Addr().UnsafePointer()).Elem() // can be set even if it is unexported
			switch name := path + f.Name; {
			case slices.Contains(ignored, name):
			case value.Kind() == reflect.Struct:
				visit(value, name+".")
			default:
				value.Set(nonzero(f.Type))
				if same(zero, changed) {
					t.Errorf("the comparison of %T overlooks the field %s", zero, name)
				}
				value.SetZero()
			}
		}
	}
	visit(reflect.ValueOf(&changed).Elem(), "")
}

func nonzero(t reflect.Type) reflect.Value {
	switch t.Kind() {
	case reflect.Bool:
		return reflect.ValueOf(true).Convert(t)
	case reflect.Pointer:
		return reflect.New(t.Elem())
	case reflect.Slice:
		return reflect.MakeSlice(t, 1, 1)
	case reflect.Map:
		m := reflect.MakeMap(t)
		m.SetMapIndex(reflect.Zero(t.Key()), reflect.Zero(t.Elem()))
		return m
	default: // numbers and strings
		return reflect.ValueOf(1).Convert(t)
	}
}
