package promise

import (
	"encoding/json"
	"go/ast"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	commandsFile = "testdata/commands.go"
)

var (
	// apiFolder matches the packages with handlers and endpoints.
	apiFolder  = regexp.MustCompile(`^meshd/(api(/.*)?|report|observe/usage|features/\w+(/\w+api)?)$`)
	labelName  = regexp.MustCompile(`^mesh\.[a-z][\w.-]*$`)
	draftRoute = regexp.MustCompile(`^POST /\w+$`)
)

// extract returns the facts of the source tree in dir.
func extract(t *testing.T, dir string) facts {
	dir = must(filepath.EvalSymlinks(must(filepath.Abs(dir))))
	s := load(t, dir)
	// Most commands of meshctl are built by Docker's packages, so only the running program knows them.
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	added := map[string]string{dir + "/cmd/meshctl/zz.go": must(filepath.Abs(commandsFile))}
	check(os.WriteFile(overlay, must(json.Marshal(map[string]any{"Replace": added})), 0o600))
	check(json.Unmarshal([]byte(run(t, dir, "go", "run", "-overlay", overlay, "-exec", "env -i HOME=/nonexistent", "./cmd/meshctl")), &s.facts))
	for file, folder := range s.files {
		for n := range ast.Preorder(file) {
			if e, ok := n.(ast.Expr); ok && labelName.MatchString(s.text(e)) {
				s.facts["label: "+s.text(e)] = ""
			}
			if apiFolder.MatchString(folder) {
				s.api(n)
			} else if strings.HasPrefix(folder, "cmd/") {
				s.program(strings.Split(folder, "/")[1], n)
			}
		}
	}
	return s.facts
}

// program records a row of --format, an exit status or a flag of Go's package flag.
func (s *tree) program(name string, n ast.Node) {
	switch n := n.(type) {
	case *ast.TypeSpec:
		t := types.NewPointer(s.Defs[n.Name].Type())
		if types.NewMethodSet(t).Lookup(nil, "FullHeader") != nil || s.name(n.Name) == "lab.NodeInfo" {
			s.row("row "+s.name(n.Name)+": ", t)
		}
	case *ast.KeyValueExpr:
		if s.name(n.Key) == "cli.StatusCode" && s.text(n.Value) != "" {
			s.facts[name+": exit status "+s.text(n.Value)] = ""
		}
	case *ast.CallExpr:
		if f, ok := s.object(n.Fun).(*types.Func); ok && strings.HasPrefix(f.FullName(), "(*flag.FlagSet)") {
			args := map[string]string{}
			for i, arg := range n.Args {
				args[f.Signature().Params().At(i).Name()] = s.text(arg)
			}
			if _, defines := args["usage"]; defines {
				s.facts[name+": flag --"+args["name"]] = args["value"]
			}
		}
	}
}

// api records a route or the status of an error.
func (s *tree) api(n ast.Node) {
	switch n := n.(type) {
	case *ast.CaseClause:
		if len(n.List) == 1 && draftRoute.MatchString(s.text(n.List[0])) {
			s.handler(s.text(n.List[0])+" of a draft: ", s.reach(n))
		}
	case *ast.CallExpr:
		switch name := s.name(n.Fun); {
		case strings.HasPrefix(name, "member.Handle"):
			s.endpoint(n)
		case name == "wire.NewRoute" && s.name(n.Args[0]) == "endpoint.Method":
			s.forwarded(n)
		case name == "wire.NewRoute" && !s.Types[n.Args[2]].IsNil():
			s.route(n)
		case strings.HasPrefix(name, "fault."):
			if i := slices.IndexFunc(n.Args, func(e ast.Expr) bool { return strings.Count(s.text(e), " ") > 1 }); i >= 0 {
				key := "error: " + s.text(n.Args[i])
				all := append(strings.Fields(s.facts[key]), s.statuses(s.reach(n.Fun, n.Args[0]))...)
				slices.Sort(all)
				s.facts[key] = strings.Join(slices.Compact(all), " ")
			}
		}
	}
}

// route records a call of wire.NewRoute. If a helper gets a part of the path as a parameter, each call of the helper is a route.
func (s *tree) route(call *ast.CallExpr) {
	var sites []ast.Node
	for n := range ast.Preorder(call.Args[1]) {
		if v, ok := s.object(n).(*types.Var); ok && v.Kind() == types.ParamVar {
			for _, f := range s.flows[v] {
				sites = append(sites, f.call)
			}
		}
	}
	if sites == nil {
		sites = append(sites, call)
	}
	for _, site := range sites {
		scope := s.reach(call, site)
		methods, paths := s.texts(scope, call.Args[0]), s.texts(scope, call.Args[1])
		if len(methods) != 1 || len(paths) == 0 {
			panic("cannot tell the method and the path of " + types.ExprString(call))
		}
		for _, path := range paths {
			s.handler(methods[0]+" "+path+": ", scope)
		}
	}
}

// texts returns the possible values of a string, which may be a concatenation.
func (s *tree) texts(scope map[ast.Node]bool, e ast.Expr) (out []string) {
	for _, f := range s.origins(scope, func(ast.Expr) bool { return false }, flow{from: e}) {
		if s.Types[f.from].Value != nil {
			out = append(out, s.text(f.from))
		} else if sum, ok := f.from.(*ast.BinaryExpr); ok {
			for _, left := range s.texts(scope, sum.X) {
				for _, right := range s.texts(scope, sum.Y) {
					out = append(out, left+right)
				}
			}
		}
	}
	return out
}

// reach returns the given code, and all code of the API that it refers to. It leaves out comparisons, in which a status is not sent.
func (s *tree) reach(code ...ast.Node) map[ast.Node]bool {
	scope := map[ast.Node]bool{}
	for i := 0; i < len(code); i++ {
		ast.Inspect(code[i], func(n ast.Node) bool {
			if b, ok := n.(*ast.BinaryExpr); scope[n] || ok && strings.HasPrefix(s.name(b.Y), "http.Status") {
				return false
			}
			scope[n] = true
			o := s.object(n)
			if !within(o, "") || !apiFolder.MatchString(strings.TrimPrefix(o.Pkg().Path(), module)) {
				return true
			}
			if body := s.bodies[o]; body != nil {
				code = append(code, body)
			} else if v, ok := o.(*types.Var); ok && v.Kind() != types.ParamVar {
				if _, function := v.Type().Underlying().(*types.Signature); function || !v.IsField() {
					for _, f := range s.flows[v] {
						code = append(code, f.from)
					}
				}
			}
			return true
		})
	}
	return scope
}

func (s *tree) statuses(scope map[ast.Node]bool) (out []string) {
	for n := range scope {
		if e, ok := n.(*ast.SelectorExpr); ok && s.text(e) != "" && strings.HasPrefix(s.name(e), "http.Status") {
			out = append(out, s.text(e))
		}
	}
	return out
}

// handler records the statuses, the query parameters and the bodies of a route, whose code is in scope.
func (s *tree) handler(route string, scope map[ast.Node]bool) {
	s.facts[route+"route"] = ""
	for _, status := range s.statuses(scope) {
		s.facts[route+"status "+status] = ""
	}
	for n := range scope {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) == 0 {
			continue
		}
		switch last := call.Args[len(call.Args)-1]; s.name(call.Fun) {
		case "url.Get", "url.Has":
			for _, name := range s.constants(scope, flow{from: last}) {
				s.facts[route+"query "+name] = ""
			}
		case "wire.DecodeBody":
			s.body(route+"request", scope, last)
		case "json.Encode", "wire.ReplyList":
			s.body(route+"response", scope, last)
		}
	}
}
