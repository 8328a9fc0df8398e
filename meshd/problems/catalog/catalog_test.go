package catalog

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/generated"
)

const root = "../../../"

var (
	groupComment  = regexp.MustCompile(`^(.+): see docs/([\w-]+\.md)\.$`)
	reasonComment = regexp.MustCompile(`^(\w+) means that (.+\.) Remedy: (.+\.)$`)
)

// parse returns the files that match patterns below the root of the repository, without tests.
func parse(t *testing.T, patterns ...string) (files []*ast.File) {
	t.Helper()
	for _, pattern := range patterns {
		paths, err := filepath.Glob(root + pattern)
		if err != nil || len(paths) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
			f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		}
	}
	return files
}

// each calls visit for all nodes of one type.
func each[N, R ast.Node](roots []R, visit func(N)) {
	for _, r := range roots {
		for n := range ast.Preorder(r) {
			if n, ok := n.(N); ok {
				visit(n)
			}
		}
	}
}

// constant is a string constant of another package.
type constant struct{ kind, value string }

// borrowed returns the constants of the packages whose stored or transmitted values are reasons too, by names like "store.DiskLow".
func borrowed(t *testing.T) map[string]constant {
	t.Helper()
	all := map[string]constant{}
	for _, f := range parse(t, "orchestrator/store/*.go", "meshd/report/*.go") {
		each(f.Decls, func(s *ast.ValueSpec) {
			for i, v := range s.Values {
				if literal, ok := v.(*ast.BasicLit); ok {
					c := constant{value: strings.Trim(literal.Value, `"`)}
					if s.Type != nil {
						c.kind = f.Name.Name + "." + types.ExprString(s.Type)
					}
					all[f.Name.Name+"."+s.Names[i].Name] = c
				}
			}
		})
	}
	return all
}

func oneLine(c *ast.CommentGroup) string { return strings.Join(strings.Fields(c.Text()), " ") }

func TestReferenceIsCurrent(t *testing.T) {
	var page strings.Builder
	others, declared := borrowed(t), map[string]bool{}
	files := parse(t, "meshd/problems/catalog/*.go")
	slices.Reverse(files) // tasks come first
	each(files, func(group *ast.GenDecl) {
		if group.Tok != token.CONST {
			return
		}
		topic := groupComment.FindStringSubmatch(oneLine(group.Doc))
		if topic == nil {
			t.Fatalf("the comment %q does not match %s", oneLine(group.Doc), groupComment)
		}
		fmt.Fprintf(&page, "\n## %s\n\nGuide: [%s](%[2]s).\n\n%s", topic[1], topic[2], generated.Header("reason", "meaning", "what to do"))
		each(group.Specs, func(s *ast.ValueSpec) {
			text := reasonComment.FindStringSubmatch(oneLine(s.Doc))
			if text == nil || text[1] != s.Names[0].Name {
				t.Fatalf("the comment of %s does not match %s", s.Names[0], reasonComment)
			}
			value := strings.Trim(strings.TrimPrefix(types.ExprString(s.Values[0]), "string("), `")`)
			if c, ok := others[value]; ok {
				value = c.value
			}
			if declared[value] || strings.Contains(value, ".") {
				t.Errorf("%s is declared twice, or in an unknown package", value)
			}
			declared[value] = true
			meaning := text[2]
			if !strings.HasPrefix(meaning, "meshd") {
				meaning = strings.ToUpper(meaning[:1]) + meaning[1:]
			}
			page.WriteString(generated.Row("`"+value+"`", meaning, text[3]))
		})
	})
	generated.Section(t, root+"docs/reasons.md", "meshd/problems/catalog", page.String())

	// These only explain other problems, or are not a result yet.
	noReasons := regexp.MustCompile(`^store\.(Largest\w+|CPUThrottled|ProcessLimit|FileLimit|Pending)$`)
	for name, c := range others {
		converted := slices.Contains([]string{"store.ConditionType", "store.Result", "health.Kind"}, c.kind)
		if converted && !declared[c.value] && !noReasons.MatchString(name) {
			t.Errorf("%s becomes a reason: declare it in this package", name)
		}
	}
}

// allowed matches what may become a reason: a constant of this package, a copy, no reason, or a value of the three types whose constants
// TestReferenceIsCurrent checks.
var allowed = regexp.MustCompile(`^(catalog\.\w+|[\w.]+\.Reason|reason|""|string\((is\.Type|d\.Result|p\.Kind)\))$`)

func TestReasonsAreDeclared(t *testing.T) {
	files := parse(t, "meshd/problems/*.go", "meshd/problems/checks/*.go", "meshd/check/*.go",
		"meshd/features/*/checks.go", "meshd/features/*/failures.go", "meshd/features/alerts/*.go")
	for _, source := range undeclared(files) {
		t.Errorf("%s becomes a reason: use a constant of this package", source)
	}
	wrong, err := parser.ParseFile(token.NewFileSet(), "", `package p
		func warn(reason string) { _ = Problem{Reason: reason} }
		func pick() (reason string) { return "a" }
		func f() { warn("b"); p.Reason = "c"; _ = Problem{Reason: "d" + x}; reason := "e"; warn(reason); warn(pick()) }`, 0)
	if err != nil {
		t.Fatal(err)
	}
	if found := undeclared([]*ast.File{wrong}); len(found) != 5 {
		t.Errorf("found %q, want five undeclared reasons", found)
	}
}

// undeclared returns the expressions that reach a field Reason and are not allowed. On the way there, variables, parameters and results
// must have the name reason.
func undeclared(files []*ast.File) (found []string) {
	parameters, results := map[string]int{}, map[string]int{}
	note := func(positions map[string]int, function string, fields *ast.FieldList) {
		if i := position(fields); i >= 0 {
			positions[function] = i
		}
	}
	each(files, func(f *ast.FuncDecl) {
		note(parameters, f.Name.Name, f.Type.Params)
		note(results, f.Name.Name, f.Type.Results)
	})
	each(files, func(a *ast.AssignStmt) {
		if f, ok := a.Rhs[0].(*ast.FuncLit); ok {
			note(parameters, types.ExprString(a.Lhs[0]), f.Type.Params)
		}
	})
	each(files, func(f *ast.FuncDecl) {
		body := []*ast.FuncDecl{f}
		sources := assigned(f, func(target string) bool { return strings.HasSuffix("."+target, ".Reason") })
		each(body, func(c *ast.CallExpr) {
			if i, ok := parameters[callee(c)]; ok && i < len(c.Args) {
				sources = append(sources, c.Args[i])
			}
		})
		each(body, func(r *ast.ReturnStmt) {
			if i, ok := results[f.Name.Name]; ok && i < len(r.Results) {
				sources = append(sources, r.Results[i])
			}
		})
		if slices.ContainsFunc(sources, func(e ast.Expr) bool { return types.ExprString(e) == "reason" }) {
			sources = append(sources, assigned(f, func(target string) bool { return target == "reason" })...)
		}
		for _, e := range sources {
			if _, checked := results[callee(e)]; !checked && !allowed.MatchString(types.ExprString(e)) {
				found = append(found, f.Name.Name+": "+types.ExprString(e))
			}
		}
	})
	return found
}

// assigned returns the values that a function gives to the variables, constants and fields that match.
func assigned(f *ast.FuncDecl, matches func(target string) bool) (values []ast.Expr) {
	add := func(i int, target ast.Expr, from ...ast.Expr) {
		if len(from) > 0 && matches(types.ExprString(target)) {
			values = append(values, from[min(i, len(from)-1)])
		}
	}
	for n := range ast.Preorder(f) {
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			add(0, n.Key, n.Value)
		case *ast.AssignStmt:
			for i, target := range n.Lhs {
				add(i, target, n.Rhs...)
			}
		case *ast.ValueSpec:
			for i, target := range n.Names {
				add(i, target, n.Values...)
			}
		}
	}
	return values
}

// position returns the index of the parameter or result with the name reason, or -1. fields may be nil.
func position(fields *ast.FieldList) int {
	if fields == nil {
		return -1
	}
	var names []*ast.Ident
	for _, f := range fields.List {
		names = append(names, f.Names...)
	}
	return slices.IndexFunc(names, func(n *ast.Ident) bool { return n.Name == "reason" })
}

// callee returns the name of the function or method that an expression calls, or "" if it is no call.
func callee(e ast.Expr) string {
	c, ok := e.(*ast.CallExpr)
	if !ok {
		return ""
	}
	name := types.ExprString(c.Fun)
	if strings.Contains(strings.ToLower(name), "log.") { // a logger has a method Warn, too
		return ""
	}
	return name[strings.LastIndex(name, ".")+1:]
}
