package promise

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

var (
	// fixedWord matches what a program may compare with, unless its field has prose or the name of a node.
	fixedWord = regexp.MustCompile(`^\pL[\w./-]*( [\w./-]+){0,2}$`)
	freeField = regexp.MustCompile(`^(Says|Advice|Err|Error|Message|Notes?|Problems?|Warnings?|Why|Hostname|Nodes?|NodeID|Peer)$`)
)

// body records the JSON of the values that e may have.
func (s *tree) body(path string, scope map[ast.Node]bool, e ast.Expr) {
	concrete := func(e ast.Expr) bool {
		_, several := s.TypeOf(e).(*types.Tuple)
		return s.TypeOf(e) == nil || !several && !types.IsInterface(s.TypeOf(e))
	}
	for _, f := range s.origins(scope, concrete, flow{from: e}) {
		t := s.TypeOf(f.from)
		if results, ok := t.(*types.Tuple); ok {
			t = results.At(f.result).Type()
		}
		if t == nil {
			continue
		}
		s.shape(path, t, nil)
		if literal, ok := f.from.(*ast.CompositeLit); ok {
			for _, e := range literal.Elts {
				if pair, ok := e.(*ast.KeyValueExpr); ok && s.text(pair.Key) != "" {
					key := path + "." + s.text(pair.Key)
					s.facts[key+" as "+s.shape(key, s.TypeOf(pair.Value), nil)] = ""
				}
			}
		}
	}
}

// row records the JSON of a row, and the names that a template may use.
func (s *tree) row(subject string, t types.Type) {
	s.shape(subject, t, nil)
	for _, o := range members(t) {
		if v, ok := o.(*types.Var); o.Name() != "FullHeader" && (!ok || !v.Embedded()) {
			s.facts[subject+"{{."+o.Name()+"}}"] = ""
		}
	}
}

// shape records the fields in the JSON of t, and returns its kind. outer has the types that contain t.
func (s *tree) shape(path string, t types.Type, outer []types.Type) string {
	if slices.Contains(outer, t) {
		return "object"
	}
	if m, _, _ := types.LookupFieldOrMethod(t, true, nil, "MarshalText"); m != nil {
		s.words(path, m.(*types.Func).Signature().Results().At(0))
		return "string"
	}
	outer = append(outer, t)
	switch t := t.Underlying().(type) {
	case *types.Basic:
		if t.Info()&types.IsInteger != 0 {
			return "integer"
		}
		return t.Name()
	case *types.Pointer:
		return s.shape(path, t.Elem(), outer)
	case *types.Map:
		return "map of " + s.shape(path+".*", t.Elem(), outer)
	case interface{ Elem() types.Type }:
		return "list of " + s.shape(path+"[]", t.Elem(), outer)
	case *types.Struct:
		for i := range t.NumFields() {
			s.field(path, t.Field(i), reflect.StructTag(t.Tag(i)).Get("json"), outer)
		}
		return "object"
	}
	return "any"
}

func (s *tree) field(path string, f *types.Var, tag string, outer []types.Type) {
	switch name, options, _ := strings.Cut(tag, ","); {
	case f.Embedded() && name == "":
		s.shape(path, f.Type(), outer)
	case f.Exported() && tag != "-":
		path += "." + cmp.Or(name, f.Name())
		kind := s.shape(path, f.Type(), outer)
		s.facts[path+" as "+kind] = ""
		if strings.Contains(path, ": request") {
			return
		}
		if !strings.Contains(options, "omit") {
			s.facts[path+" when empty"] = ""
		}
		if strings.HasSuffix(kind, "string") && !freeField.MatchString(f.Name()) {
			s.words(path, f)
		}
	}
}

// words records the fixed words that a variable may have.
func (s *tree) words(path string, v *types.Var) {
	for _, word := range s.constants(nil, s.flows[v.Origin()]...) {
		if fixedWord.MatchString(word) {
			s.facts[fmt.Sprintf("%s %q", path, word)] = ""
		}
	}
}

// members returns the exported methods and fields of a type, including promoted ones.
func members(t types.Type) []types.Object {
	byName := map[string]types.Object{}
	for m := range types.NewMethodSet(t).Methods() {
		byName[m.Obj().Name()] = m.Obj()
	}
	if p, ok := t.(*types.Pointer); ok {
		t = p.Elem()
	}
	if s, ok := t.Underlying().(*types.Struct); ok {
		for f := range s.Fields() {
			byName[f.Name()] = f
			if f.Embedded() {
				for _, m := range members(f.Type()) {
					byName[m.Name()] = cmp.Or(byName[m.Name()], m)
				}
			}
		}
	}
	return slices.DeleteFunc(slices.Collect(maps.Values(byName)), func(o types.Object) bool { return !o.Exported() })
}
