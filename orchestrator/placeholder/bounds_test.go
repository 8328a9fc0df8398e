package placeholder

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
)

// big returns a lookup whose value is as large as the largest config.
func big() map[string]Lookup {
	text := strings.Repeat("<", 1<<20)
	return map[string]Lookup{"config": func(string) (string, error) { return text, nil }}
}

// These forms occur in Docker's documentation and in public stack files.
func TestDocumentedTemplates(t *testing.T) {
	for text, want := range map[string]string{
		`{{.Node.Hostname}}-{{.Node.ID}}-{{.Service.Name}}`:                                "node1-n1-web",
		`{{ if eq .Task.Slot "1" }}primary{{ else if eq .Task.Slot "2" }}replica{{ end }}`: "replica",
		`{{- with index .Service.Labels "zone" }}{{ . }}{{ else }}none{{ end -}}`:          "B",
		`{{ printf "%s-%03s" .Service.Name .Task.Slot }}`:                                  "web-002",
		`{{$host := .Node.Hostname}}{{$host}}:{{$host | upper}}`:                           "node1:NODE1",
		`{{join "-" .Service.Name .Task.Slot}}`:                                            "web-2",
		`{{slice .Node.Hostname 0 4}}{{len .Task.Slot}}`:                                   "node1",
		`{{.Service.Labels}}`: "map[zone:B]",
		`{{if and (ne .Task.Slot "1") (not .Service.Labels.zone)}}a{{else}}b{{end}}`: "b",
		`{{html "<" | print}}{{urlquery "a b"}}`:                                     "&lt;a+b",
	} {
		if got, err := Expand(text, values()); err != nil || got != want {
			t.Errorf("%s gives %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestRejectedTemplates(t *testing.T) {
	for text, want := range map[string]string{
		`A={{range $i := 9999999999999}}{{end}}`:                "line 1: templates cannot loop",
		"\n{{if true}}{{range .Service.Labels}}{{end}}{{end}}":  "line 2: templates cannot loop",
		`{{define "a"}}{{template "a"}}{{end}}{{template "a"}}`: "templates cannot define",
		`{{block "a" .}}{{end}}`:                                "templates cannot define",
		`{{call .Task.ID}}`:                                     "templates cannot use call",
		`{{printf "%*d" 1000000 1}}`:                            "printf only accepts verbs",
		`{{printf "%[1]s%[1]s" "x"}}`:                           "printf only accepts verbs",
		`{{printf "%101d" 1}}`:                                  "above 100",
		`{{printf "%.99999999999999999999d" 1}}`:                "above 100",
		strings.Repeat("{{if 1}}", maxNodes+1):                  "at most 10000 parts",
		"{{print " + strings.Repeat("1 ", maxNodes) + "}}":      "at most 10000 parts",
	} {
		if got, err := Expand(text, values()); err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 2*maxQuoted {
			t.Errorf("%.100s gives %d bytes, %.300v; want %q", text, len(got), err, want)
		}
	}
}

func TestOutputLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("slow, and starts no goroutines")
	}
	double := strings.Repeat(`{{$x = printf "%s%s" $x $x}}`, 40)
	for _, text := range []string{
		`{{$x := "0123456789"}}` + double + `{{$x}}`,
		`{{$x := "0123456789"}}` + strings.ReplaceAll(double, `printf "%s%s"`, "print"),
		`{{$x := "0123456789"}}` + strings.ReplaceAll(double, `printf "%s%s"`, `join ""`),
		`{{$x := "<<<<<<<<<<"}}` + strings.Repeat(`{{$x = js $x}}`, 40),
		`{{$x := config "a"}}` + strings.Repeat("{{$x}}", 100),
		strings.Repeat(`{{len (config "a")}}`, 100),
	} {
		e := NewExpander(values(), MaxSpec, big())
		if got, err := e.Expand(text); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%.60s gives %d bytes, %v; want %v", text, len(got), err, ErrTooLarge)
		}
	}
	many, runs := NewExpander(values(), MaxSpec, nil), 0
	for text := strings.Repeat("{{1}}", maxNodes/10); runs <= 100; runs++ {
		if _, err := many.Expand(text); err != nil {
			if !strings.Contains(err.Error(), "100000 parts together") {
				t.Error(err)
			}
			break
		}
	}
	if runs < 10 || runs > 100 {
		t.Errorf("%d templates of %d values run for one task", runs, maxNodes/10)
	}
	e := NewExpander(values(), 100, nil)
	for i := range 30 { // the limit applies to all texts together
		if _, err := e.Expand("{{.Service.Name}}1234567"); (err != nil) != (i >= 10) {
			t.Fatalf("text %d of 10 bytes: %v", i, err)
		}
	}
}

// randomTemplate returns a template with a random selection of all syntax elements.
func randomTemplate(r *rand.Rand, depth int) string {
	value := func() string {
		return []string{`"x<"`, "$", ".", ".Task.Slot", ".Service.Labels", "$x", "$x", "17", "nil", `(config "a")`, `(printf "%q%100d" $x 1)`, "(js $x)", "(print $x $x)"}[r.IntN(13)]
	}
	var b strings.Builder
	for range 1 + r.IntN(12) {
		switch r.IntN(8) {
		case 0:
			fmt.Fprintf(&b, "{{%s}}", value())
		case 1, 2, 3:
			f := []string{"print", "println", `printf "%v%v"`, `join "ab"`, "html", "js", "urlquery", "upper"}[r.IntN(8)]
			fmt.Fprintf(&b, "{{$x = %s %s %s}}", f, value(), value())
		case 4:
			fmt.Fprintf(&b, "{{$x = %s | js | printf \"%%s%%q\" $x}}", value())
		case 5, 6:
			if depth > 0 {
				word := []string{"if", "with", "range"}[r.IntN(30)/14]
				fmt.Fprintf(&b, "{{%s %s}}%s{{else}}%s{{end}}", word, value(), randomTemplate(r, depth-1), randomTemplate(r, depth-1))
			}
		case 7:
			b.WriteString("text")
		}
	}
	return b.String()
}

// The output and the memory for a template must be limited, whatever it contains.
func TestRandomTemplatesStayWithinLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("slow, and starts no goroutines")
	}
	const limit = 8 << 10
	r := rand.New(rand.NewPCG(3, 4))
	full, done := 0, 0
	for range 1500 {
		text := `{{$x := "0123456789"}}` + randomTemplate(r, 3)
		e := NewExpander(values(), limit, map[string]Lookup{"config": func(string) (string, error) { return strings.Repeat("<", 1000), nil }})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		out, err := e.Expand(text)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; len(out) > limit || used > uint64(8*workFactor*limit+200*len(text)) { // the parsed template is larger than its text
			t.Fatalf("%.500s gives %d bytes and takes %d", text, len(out), used)
		}
		if errors.Is(err, ErrTooLarge) {
			full++
		} else if err == nil {
			done++
		}
	}
	if full < 10 || done < 100 {
		t.Errorf("%d templates reached the limit, %d gave a result, too few for this test", full, done)
	}
}

func FuzzExpand(f *testing.F) {
	for _, seed := range []string{
		"", "{{", "{{.Task.Slot}}", `{{printf "%5.2s|%%" .Node.ID}}`, `{{if eq .Task.Slot "1"}}a{{else}}b{{end}}`, `{{range 5}}x{{end}}`, `{{$x := 1}}{{$x}}`,
		`{{index .Service.Labels "zone" | js | html}}`, `{{/* c */ -}} x`, `{{config "a" | len}}`, `{{with $y := .Service}}{{$y.Labels.zone}}{{end}}`, `{{(index .Service.Labels "a").b}}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		const limit = 4 << 10
		e := NewExpander(values(), limit, map[string]Lookup{"config": func(name string) (string, error) { return name, nil }})
		out, err := e.Expand(text)
		if len(out) > limit || e.written < 0 && err == nil {
			t.Errorf("%q gives %d bytes", text, len(out))
		}
		if err != nil && Redact(err) == nil {
			t.Error("Redact returned no error")
		}
		if Check(text, "config") != nil && err == nil {
			t.Errorf("%q is rejected only by Check", text)
		}
		if short, err := ExpandPlain(text, values()); err == nil && strings.Contains(text, "{{") && len(short) > maxHostname {
			t.Errorf("the host name %q gives %d bytes", text, len(short))
		}
	})
}
