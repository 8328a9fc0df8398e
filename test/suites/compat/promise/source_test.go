package promise

import (
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/meshd/meshd/"

// tree is the type-checked source of the programs of one revision.
type tree struct {
	types.Info
	libraries types.Importer
	packages  map[string]*types.Package
	files     map[*ast.File]string // the folder of each
	bodies    map[types.Object]ast.Node
	flows     map[*types.Var][]flow
	facts     facts
}

// flow is a value that a variable, field, parameter or result may get. A collection is not distinguished from its elements.
type flow struct {
	from   ast.Expr
	result int           // which one, if from is a call
	call   *ast.CallExpr // the call that passes it to a parameter
}

func load(t *testing.T, dir string) *tree {
	s := &tree{
		Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
		packages: map[string]*types.Package{}, files: map[*ast.File]string{}, bodies: map[types.Object]ast.Node{}, flows: map[*types.Var][]flow{},
	}
	var own [][]string // dependencies first
	list := []string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}
	for line := range strings.Lines(run(t, dir, "go", "list", "-deps", "-f", `{{.ImportPath}} {{join .GoFiles " "}}`, "./cmd/meshd", "./cmd/meshctl", "./cmd/meshd-http")) {
		if words := strings.Fields(line); strings.HasPrefix(line, module) {
			own = append(own, words)
		} else {
			list = append(list, words[0])
		}
	}
	exports, positions := map[string]string{}, token.NewFileSet()
	for line := range strings.SplitSeq(run(t, dir, "go", list...), "\n") {
		path, file, _ := strings.Cut(line, " ")
		exports[path] = file
	}
	s.libraries = importer.ForCompiler(positions, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, p := range own {
		var files []*ast.File
		folder := strings.TrimPrefix(p[0], module)
		for _, name := range p[1:] {
			f := must(parser.ParseFile(positions, filepath.Join(dir, folder, name), nil, parser.SkipObjectResolution))
			files, s.files[f] = append(files, f), folder
		}
		s.packages[p[0]] = must((&types.Config{Importer: s}).Check(p[0], positions, files, &s.Info))
		for _, f := range files {
			s.index(f, nil)
		}
	}
	return s
}

func (s *tree) Import(path string) (*types.Package, error) {
	if p := s.packages[path]; p != nil {
		return p, nil
	}
	return s.libraries.Import(path)
}

// object returns the declaration that an expression names, or nil.
func (s *tree) object(n ast.Node) types.Object {
	switch n := n.(type) {
	case *ast.SelectorExpr:
		return s.object(n.Sel)
	case *ast.IndexExpr:
		return s.object(n.X)
	case *ast.Ident:
		switch o := s.ObjectOf(n).(type) {
		case *types.Var:
			return o.Origin()
		case *types.Func:
			return o.Origin()
		default:
			return o
		}
	}
	return nil
}

// name returns the package and the name of what an expression names, such as "json.Encode".
func (s *tree) name(n ast.Node) string {
	if o := s.object(n); o != nil && o.Pkg() != nil {
		return o.Pkg().Name() + "." + o.Name()
	}
	return ""
}

func within(o types.Object, folder string) bool {
	return o != nil && o.Pkg() != nil && strings.HasPrefix(o.Pkg().Path(), module+folder)
}

// index records the bodies and flows in code, which belongs to the function f.
func (s *tree) index(code ast.Node, f *types.Signature) {
	assign := func(to types.Object, from []ast.Expr, i int, call *ast.CallExpr) {
		if v, ok := to.(*types.Var); ok && len(from) > 0 && within(v, "") {
			j := min(i, len(from)-1) // one call may have all values
			s.flows[v.Origin()] = append(s.flows[v.Origin()], flow{from[j], i - j, call})
		}
	}
	ast.Inspect(code, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			s.bodies[s.Defs[n.Name]], f = n, s.Defs[n.Name].Type().(*types.Signature)
		case *ast.FuncLit:
			s.index(n.Body, s.TypeOf(n).(*types.Signature))
			return false
		case *ast.ReturnStmt:
			for i := range f.Results().Len() {
				assign(f.Results().At(i), n.Results, i, nil)
			}
		case *ast.AssignStmt:
			for i, to := range n.Lhs {
				assign(s.object(to), n.Rhs, i, nil)
			}
		case *ast.ValueSpec:
			for i, to := range n.Names {
				assign(s.object(to), n.Values, i, nil)
			}
		case *ast.RangeStmt:
			assign(s.object(n.Value), []ast.Expr{n.X}, 0, nil)
		case *ast.CompositeLit:
			fields, _ := s.TypeOf(n).Underlying().(*types.Struct)
			for i, e := range n.Elts {
				if pair, ok := e.(*ast.KeyValueExpr); ok {
					if v, ok := s.object(pair.Key).(*types.Var); ok && v.IsField() {
						assign(v, []ast.Expr{pair.Value}, 0, nil)
					}
				} else if fields != nil {
					assign(fields.Field(i), n.Elts, i, nil)
				}
			}
		case *ast.CallExpr:
			if callee, ok := s.TypeOf(n.Fun).(*types.Signature); ok && callee.Params().Len() > 0 {
				for i := range n.Args {
					assign(callee.Params().At(min(i, callee.Params().Len()-1)), n.Args, i, n)
				}
			}
		}
		return true
	})
}

// origins returns the expressions whose value may become that of the flows. If scope is not nil, only its calls pass arguments. The
// search ends at the expressions for which done is true.
func (s *tree) origins(scope map[ast.Node]bool, done func(ast.Expr) bool, start ...flow) (out []flow) {
	seen := map[flow]bool{}
	var visit func(e ast.Expr, result int, via *ast.CallExpr)
	variable := func(v *types.Var, via *ast.CallExpr) {
		if v.IsField() {
			via = nil
		}
		// A helper returns only what this caller has passed.
		passed := via != nil && slices.ContainsFunc(s.flows[v], func(f flow) bool { return f.call == via })
		for _, f := range s.flows[v] {
			if f.call == nil || f.call == via || !passed && (scope == nil || scope[f.call]) {
				visit(f.from, f.result, via)
			}
		}
	}
	visit = func(e ast.Expr, result int, via *ast.CallExpr) {
		f := flow{e, result, via}
		if seen[f] {
			return
		}
		if seen[f], out = true, append(out, f); done(e) {
			return
		}
		var parts []ast.Expr
		switch e := e.(type) {
		case *ast.IndexExpr:
			parts = append(parts, e.X)
		case *ast.KeyValueExpr:
			parts = append(parts, e.Value)
		case *ast.CompositeLit:
			parts = e.Elts
		case *ast.CallExpr:
			if !s.Types[e.Fun].IsValue() || s.name(e.Fun) == "cmp.Or" { // also a conversion or append
				parts = e.Args
				break
			}
			isCall := func(e ast.Expr) bool { _, ok := e.(*ast.CallExpr); return ok }
			for _, callee := range s.origins(scope, isCall, flow{from: e.Fun}) {
				if f, ok := s.TypeOf(callee.from).(*types.Signature); ok && result < f.Results().Len() {
					variable(f.Results().At(result).Origin(), e)
				}
			}
		default:
			if v, ok := s.object(e).(*types.Var); ok {
				variable(v, via)
			}
		}
		for _, part := range parts {
			visit(part, 0, via)
		}
	}
	for _, f := range start {
		visit(f.from, f.result, nil)
	}
	return out
}

// constants returns the constants among the origins.
func (s *tree) constants(scope map[ast.Node]bool, start ...flow) (out []string) {
	for _, f := range s.origins(scope, func(e ast.Expr) bool { return s.Types[e].Value != nil }, start...) {
		if s.Types[f.from].Value != nil {
			out = append(out, s.text(f.from))
		}
	}
	return out
}

// text returns the value of a constant expression, or "" for another one.
func (s *tree) text(e ast.Expr) string {
	switch v := s.Types[e].Value; {
	case v == nil:
		return ""
	case v.Kind() == constant.String:
		return constant.StringVal(v)
	default:
		return v.ExactString()
	}
}
