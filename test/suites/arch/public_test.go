package arch

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// A program that uses the public packages must not have to import another one. An alias in a public package makes a type public.
func TestPublicAPINamesNoInternalType(t *testing.T) {
	objects := publicObjects(t)
	api := surface{public: map[*types.TypeName]bool{}, leaks: map[string]string{}}
	for _, o := range objects {
		if named := declaredType(o); named != nil {
			api.public[named.Obj()] = true
		}
	}
	for _, o := range objects {
		name := strings.TrimPrefix(o.Pkg().Path(), module+"/") + "." + o.Name()
		if named := declaredType(o); named != nil {
			api.members(name, named)
		} else {
			api.visit(name, o.Type())
		}
	}
	for name, internal := range api.leaks {
		if !slices.Contains(Exempt(), name) {
			t.Errorf("%s names the internal type %s", name, internal)
		}
	}
	for _, name := range Exempt() {
		if api.leaks[name] == "" {
			t.Errorf("%s names no internal type: remove its exemption", name)
		}
	}
}

// declaredType returns the type that o declares or is an alias of, or nil.
func declaredType(o types.Object) *types.Named {
	if _, ok := o.(*types.TypeName); !ok {
		return nil
	}
	named, _ := types.Unalias(o.Type()).(*types.Named)
	return named
}

// surface finds the types of this module that an API uses and does not export.
type surface struct {
	public map[*types.TypeName]bool
	leaks  map[string]string // by the function, method or field that has the type
}

// members visits the fields and methods of a type, including promoted methods.
func (s surface) members(name string, t *types.Named) {
	s.visit(name, t.Underlying())
	for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		s.member(name, m.Obj())
	}
}

func (s surface) member(of string, o types.Object) {
	if o.Exported() {
		s.visit(of+"."+o.Name(), o.Type())
	}
}

func (s surface) visit(name string, t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if p := t.Obj().Pkg(); p != nil && within(p.Path(), module) && !s.public[t.Obj()] {
			s.leaks[name] = t.String()
		}
		for arg := range t.TypeArgs().Types() {
			s.visit(name, arg)
		}
	case *types.Struct:
		for f := range t.Fields() {
			s.member(name, f)
		}
	case *types.Interface:
		for m := range t.Methods() {
			s.member(name, m)
		}
	case *types.Signature:
		s.visit(name, t.Params())
		s.visit(name, t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			s.visit(name, v.Type())
		}
	case *types.Map:
		s.visit(name, t.Key())
		s.visit(name, t.Elem())
	case interface{ Elem() types.Type }:
		s.visit(name, t.Elem())
	}
}

// publicObjects returns what the public packages export, according to the compiler.
func publicObjects(t *testing.T) (out []types.Object) {
	t.Helper()
	var paths []string
	for _, folder := range PublicPackages() {
		paths = append(paths, module+"/"+folder)
	}
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-export", "-f", "{{.Export}}"}, paths...)...)
	list.Stderr = t.Output()
	files, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(strings.Split(string(files), "\n")[slices.Index(paths, path)])
	})
	for _, path := range paths {
		p, err := compiled.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				out = append(out, p.Scope().Lookup(name))
			}
		}
	}
	return out
}
