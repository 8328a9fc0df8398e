package route

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/routing"
)

// service returns a service with labels in the format of parseLabels. age is its creation time, so smaller means older.
func service(id string, age int, labels string) routing.Service {
	return routing.Service{ID: id, Name: id, Created: time.Unix(int64(age), 0), Labels: parseLabels(labels)}
}

func TestMatch(t *testing.T) {
	table := NewTable([]routing.Service{
		service("root", 1, "host=a.example"),
		service("api", 2, "host=a.example path=/api"),
		service("v2", 3, "host=a.example path=/api/v2"),
		service("wild", 4, "host=*.example www=remove"),
		service("admin", 5, "host=b.example path=/admin"),
		service("bare", 6, "host=c.test www=remove"),
	})
	for url, want := range map[string]string{
		"a.example/": "root", "a.example": "root", "a.example/apis": "root", "a.example/api": "api", "a.example/api/": "api", "a.example/api/v1": "api",
		"a.example/api/v2/x/y": "v2", "a.example/api/v22": "api", "a.example/x/../api": "api", "a.example//api/./v2": "v2", "a.example/api;x=1/v2": "v2",
		`a.example/x\..\api`: "api", "a.example/x/..;/api": "api",
		"b.example/admin/x": "admin", "b.example/adm": "wild", "x.example/": "wild", "x.y.example/": "", "example/": "", "": "", "other.test/": "",
		"c.test/x": "bare", "www.c.test/x": "redirect to c.test",
	} {
		host, rest, _ := strings.Cut(url, "/")
		got := ""
		if p := table.Match(host, "/"+rest); p != nil {
			got = p.Targets[0].Service.Name
			if p.Redirect != "" {
				got = "redirect to " + p.Redirect
			}
		}
		if got != want {
			t.Errorf("%s: %q, want %q", url, got, want)
		}
	}
	for address, want := range map[string]bool{
		`a.example/x\y/../api`: true, "a.example/x%2Fy/../api": true, "a.example/x/../api/..;/y": true, "a.example/x/../api/%2e%2e/y": true,
		"a.example/api/../x": true, "a.example/api/..;a/x": true, `a.example/api\..\x`: true, "a.example/x/../api": true,
		"a.example/api/../api/x": false, "a.example/x/../y": false, "a.example/api/..x": false, "a.example/api": false, "other.test/a/../b": false,
	} {
		u, _ := url.Parse("//" + address)
		if table.Crosses(u.Host, u) != want {
			t.Errorf("%s leads from one place to another: want %v", address, want)
		}
	}
	if !table.HasHost("x.example") || table.HasHost("x.y.example") || len(table.Problems()) > 0 {
		t.Error(table.Problems())
	}
}

func TestConflicts(t *testing.T) {
	table := NewTable([]routing.Service{
		service("a-new", 2, "host=a.example,b.example"),
		service("b-old", 1, "host=a.example"),
		service("c-wrong", 1, "host=c.example port=x"),
		service("d", 3, "host=d.example weight=95"),
		service("e", 4, "host=d.example weight=5"),
		service("f", 5, "host=d.example"),
		service("h", 6, "host=h.example"),
		service("g", 6, "host=h.example"),
	})
	var got []string
	for p := range table.Places() {
		line := p.Host
		for _, t := range p.Targets {
			line += " " + t.Service.Name
		}
		got = append(got, line)
	}
	if want := "a.example b-old, b.example a-new, d.example d e, h.example g"; strings.Join(got, ", ") != want {
		t.Errorf("%q, want %q", got, want)
	}
	problems := fmt.Sprint(table.Problems())
	for _, want := range []string{"a.example routes to the older service b-old", "mesh.http.port=x", "older service d;", "older service g"} {
		if !strings.Contains(problems, want) || len(table.Problems()) != 4 {
			t.Errorf("%s: no %q", problems, want)
		}
	}
}

// The table finds the same routes as a loop over all of them.
func TestMatchAgainstLoop(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	random := func() string {
		var b strings.Builder
		for range r.IntN(5) {
			b.WriteString([]string{"/", "/a", "/b", "/ab", "/..", "/."}[r.IntN(6)])
		}
		return "/" + b.String()
	}
	for range 200 {
		var services []routing.Service
		paths := map[string]bool{}
		for i := range 1 + r.IntN(6) {
			p := strings.TrimSuffix(path.Clean(random()), "/")
			if !paths[p] {
				paths[p] = true
				services = append(services, service(fmt.Sprint(i), i, "host=a.example path="+p+"/"))
			}
		}
		table := NewTable(services)
		for range 50 {
			asked, want := random(), ""
			found := false
			for p := range paths {
				if strings.HasPrefix(path.Clean(asked)+"/", p+"/") && len(p) >= len(want) {
					want, found = p, true
				}
			}
			if got := table.Match("a.example", asked); (got != nil) != found || got != nil && got.Path != want {
				t.Fatalf("%q among %v: %+v, want %q", asked, paths, got, want)
			}
		}
	}
}

func FuzzClean(f *testing.F) {
	f.Add("/a/../b;c//d")
	f.Fuzz(func(t *testing.T, p string) {
		if clean := Clean(p); Clean(clean) != clean || strings.Contains(clean+"/", "/../") {
			t.Errorf("%q becomes %q", p, clean)
		}
	})
}

func BenchmarkMatch(b *testing.B) {
	var services []routing.Service
	for i := range 10000 {
		services = append(services, service(fmt.Sprint(i), i, fmt.Sprintf("host=shop%d.example path=/api", i)))
	}
	table := NewTable(services)
	for b.Loop() {
		if table.Match("shop9999.example", "/api/products/17") == nil {
			b.Fatal("no match")
		}
	}
}

func BenchmarkNewTable(b *testing.B) {
	var services []routing.Service
	for i := range 1000 {
		services = append(services, service(fmt.Sprint(i), i, fmt.Sprintf("host=shop%d.example path=/api", i)))
	}
	for b.Loop() {
		NewTable(services)
	}
}
