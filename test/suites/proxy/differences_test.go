package proxy

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// difference is a row of the manual's table.
type difference struct {
	subject string
	// erase removes the difference from what both ends have seen. It is nil if no comparison provokes it.
	erase func(e *exchange, w way, o *observation)
}

var differences = []difference{
	{"Each side has its own connection.", func(e *exchange, _ way, o *observation) {
		o.request.line = strings.TrimRight(o.request.line, "01")
		o.remove("Connection", "Keep-Alive", "Transfer-Encoding", "Trailer")
		if e.client == clientBreaksOff { // nobody is left to read it
			o.response = message{}
		}
		if e.response.framing == byChunks || e.response.framing == byClose {
			o.response.remove("Content-Length")
		}
		if e.http2 {
			for _, fields := range []*[]field{&o.request.fields, &o.response.fields, &o.response.trailer} {
				*fields = slices.SortedStableFunc(slices.Values(*fields), func(a, b field) int { return strings.Compare(a.name, b.name) })
			}
			o.request.remove("Expect")
			o.interim = slices.DeleteFunc(o.interim, func(m message) bool { return strings.Contains(m.line, " 100") })
		}
	}},
	{"The proxy names the client.", func(_ *exchange, w way, o *observation) {
		if o.remove("X-Forwarded-For"); w == byName {
			o.remove("X-Forwarded-Proto", "X-Forwarded-Host", "X-Forwarded-Port", "X-Real-Ip", "Forwarded", "Proxy-Authorization", "Proxy-Authenticate", "Alt-Svc")
		}
	}},
	{"A task ends the connection without a response.", func(e *exchange, _ way, o *observation) {
		if e.server != serverDrops {
			return
		}
		if strings.HasPrefix(o.response.line, "HTTP/1.1 502") {
			o.response = message{end: "broken"}
		}
		if slices.Contains([]string{"GET", "HEAD", "OPTIONS"}, e.method) && len(e.request.parts) == 0 {
			o.runs = min(o.runs, 1)
		}
	}},
	{"No task listens any more.", nil},
	{"A task freezes.", nil},
	{"A client stops sending.", nil},
	{"A request could be smuggled.", nil},
}

// without returns an observation without the allowed differences.
func (o observation) without(e *exchange, w way) observation {
	o.interim = slices.Clone(o.interim)
	o.request.remove(playField)
	for _, d := range differences {
		if d.erase != nil {
			d.erase(e, w, &o)
		}
	}
	return o
}

func (o *observation) remove(names ...string) {
	o.request.remove(names...)
	o.response.remove(names...)
	for i := range o.interim {
		o.interim[i].remove(names...)
	}
}

func (m *message) remove(names ...string) {
	m.fields = slices.DeleteFunc(slices.Clone(m.fields), func(f field) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, f.name) })
	})
}

func TestManualListsTheDifferences(t *testing.T) {
	page, err := os.ReadFile("../../../docs/requests.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Differences from a direct connection\n")
	section, _, _ = strings.Cut(section, "\n## ")
	_, rows, _ := strings.Cut(section, "---|\n")
	var listed, allowed []string
	for _, row := range regexp.MustCompile(`(?m)^\| (.*?) \|`).FindAllStringSubmatch(rows, -1) {
		listed = append(listed, row[1])
	}
	for _, d := range differences {
		allowed = append(allowed, d.subject)
	}
	if !slices.Equal(listed, allowed) {
		t.Errorf("the manual lists %q, want the differences that the test allows: %q", listed, allowed)
	}
}
