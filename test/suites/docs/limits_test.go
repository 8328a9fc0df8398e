package docs

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// limitRow matches a row of docs/limits.md: description, limit, package and constant.
var limitRow = regexp.MustCompile("(?m)^\\| (.+?) \\| ([\\d,]+) ?([^|]*?) \\| `([\\w/]+)\\.(\\w+)` \\|$")

var units = map[string]int64{"KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "s": int64(time.Second)}

// The limits in the manual must match the code.
func TestLimitsMatchTheCode(t *testing.T) {
	text, err := os.ReadFile(root + "/docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	packages := map[string]*types.Package{}
	rows := limitRow.FindAllStringSubmatch(string(text), -1)
	if lines := strings.Count(string(text), "` |\n"); len(rows) != lines || lines < 30 {
		t.Errorf("only %d of %d rows can be parsed", len(rows), lines)
	}
	for _, row := range rows {
		what, number, unit, dir, name := row[1], row[2], row[3], row[4], row[5]
		want, err := strconv.ParseInt(strings.ReplaceAll(number, ",", ""), 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		if factor, ok := units[unit]; ok {
			want *= factor
		}
		if packages[dir] == nil {
			packages[dir] = constantsOf(t, dir)
		}
		c, ok := packages[dir].Scope().Lookup(name).(*types.Const)
		if !ok {
			t.Errorf("%s: package %s has no constant %s", what, dir, name)
			continue
		}
		if got, _ := constant.Int64Val(constant.ToInt(c.Val())); got != want {
			t.Errorf("%s: the manual has %s %s, %s.%s is %v", what, number, unit, path.Base(dir), name, c.Val())
		}
	}
}

// constantsOf type-checks a package of this project without its imports.
func constantsOf(t *testing.T, dir string) *types.Package {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	fset, files := token.NewFileSet(), []*ast.File(nil)
	for _, p := range paths {
		if strings.HasSuffix(p, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(fset, p, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	conf := types.Config{Importer: named{}, Error: func(error) {}, IgnoreFuncBodies: true}
	pkg, _ := conf.Check(dir, fset, files, nil) // the errors are about missing imports
	return pkg
}

// named imports empty packages. Only time.Second exists, so that durations have a value.
type named struct{}

// Import implements types.Importer.
func (named) Import(name string) (*types.Package, error) {
	pkg := types.NewPackage(name, path.Base(name))
	if name == "time" {
		pkg.Scope().Insert(types.NewConst(token.NoPos, pkg, "Second", types.Typ[types.Int64], constant.MakeInt64(int64(time.Second))))
	}
	pkg.MarkComplete()
	return pkg, nil
}
