package promise

import (
	"cmp"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/meshd/meshd/test/suites/arch"
)

var ownType = regexp.MustCompile(regexp.QuoteMeta(module) + `[\w/]+\.\w+`)

// goAPI records what the public packages export. An internal type goes by the name of its public alias. apidiff cannot do that: it
// reports each move of such a type, and no change of its fields.
func (s *tree) goAPI() {
	objects, aliases := map[string]types.Object{}, map[string]string{}
	for _, folder := range arch.PublicPackages() {
		if p := s.packages[module+folder]; p != nil {
			for _, name := range p.Scope().Names() {
				if o := p.Scope().Lookup(name); o.Exported() {
					objects[folder+"."+name] = o
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		if o, ok := objects[name].(*types.TypeName); ok {
			if target := plain(o.Type()).String(); aliases[target] == "" || !o.IsAlias() {
				aliases[target] = name
			}
		}
	}
	add := func(name, detail string, t types.Type) {
		if !slices.Contains(arch.Exempt(), name) {
			s.facts["go "+name+": "+detail] = ownType.ReplaceAllStringFunc(plain(t).String(), func(own string) string {
				return cmp.Or(aliases[own], strings.TrimPrefix(own, module))
			})
		}
	}
	for name, o := range objects {
		switch o := o.(type) {
		case *types.Const:
			add(name, "constant "+o.Val().ExactString(), o.Type())
		case *types.TypeName:
			exportedType(name, o.Type(), add)
		default:
			add(name, "value", o.Type())
		}
	}
}

func exportedType(name string, t types.Type, add func(name, detail string, t types.Type)) {
	add(name, "type", t)
	if _, ok := t.Underlying().(*types.Struct); !ok {
		add(name, "definition", t.Underlying()) // so an interface gets no new method
	} else if types.Comparable(t) {
		add(name, "comparison with ==", t)
	}
	for _, m := range members(types.NewPointer(t)) {
		if _, ok := m.(*types.Var); ok {
			add(name+"."+m.Name(), "field", m.Type())
			continue
		}
		add(name+"."+m.Name(), "method", m.Type())
		if types.NewMethodSet(t).Lookup(nil, m.Name()) != nil {
			add(name+"."+m.Name(), "method of the value", m.Type())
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
			if byName[f.Name()] = f; f.Embedded() {
				for _, m := range members(f.Type()) {
					byName[m.Name()] = cmp.Or(byName[m.Name()], m)
				}
			}
		}
	}
	return slices.DeleteFunc(slices.Collect(maps.Values(byName)), func(o types.Object) bool { return !o.Exported() })
}

// plain returns t without aliases and names of parameters.
func plain(t types.Type) types.Type {
	switch t := types.Unalias(t).(type) {
	case *types.Pointer:
		return types.NewPointer(plain(t.Elem()))
	case *types.Slice:
		return types.NewSlice(plain(t.Elem()))
	case *types.Map:
		return types.NewMap(plain(t.Key()), plain(t.Elem()))
	case *types.Signature:
		return types.NewSignatureType(nil, nil, nil, plain(t.Params()).(*types.Tuple), plain(t.Results()).(*types.Tuple), t.Variadic())
	case *types.Tuple:
		var all []*types.Var
		for v := range t.Variables() {
			all = append(all, types.NewParam(0, nil, "", plain(v.Type())))
		}
		return types.NewTuple(all...)
	case *types.Interface:
		var all []*types.Func
		for m := range t.Methods() {
			all = append(all, types.NewFunc(0, m.Pkg(), m.Name(), plain(m.Type()).(*types.Signature)))
		}
		return types.NewInterfaceType(all, nil)
	default:
		return t
	}
}
