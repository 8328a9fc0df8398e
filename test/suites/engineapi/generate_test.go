package engineapi

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
)

type generator struct {
	*rand.Rand
	// newest is the minor number of the engine's version of the API.
	newest int
}

func (g generator) oneOf(all ...string) string {
	if len(all) == 0 {
		return ""
	}
	return all[g.IntN(len(all))]
}

func (g generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// refer replaces the words for kinds of objects by references.
func (g generator) refer(text string) string {
	for _, kind := range slices.Sorted(maps.Keys(references)) {
		text = strings.ReplaceAll(text, kind, g.oneOf(references[kind]...))
	}
	return text
}

func generate(seed, newest int) request {
	g := generator{rand.New(rand.NewPCG(uint64(seed), 0)), newest}
	rt := routes[g.IntN(len(routes))]
	for rt.slow && !g.oneIn(3) {
		rt = routes[g.IntN(len(routes))]
	}
	r := request{version: g.version(), query: g.query(rt)}
	r.method, r.path, _ = strings.Cut(g.refer(rt.line), " ")
	g.addBody(&r, rt)
	r.manner = g.oneOf(keepAlive, keepAlive, keepAlive, closing, http10, http2, halfClose)
	if r.body != "" && g.oneIn(3) {
		r.manner = g.oneOf(chunked, chunked, breakOff, expecting)
	}
	if rt.input || g.oneIn(20) {
		upgrades := [][]string{nil, {"Upgrade: tcp"}, {"Upgrade: tcp", "Connection: Upgrade"}, {"Connection: Upgrade"}}
		r.header = append(r.header, upgrades[g.IntN(len(upgrades))]...)
	}
	if rt.input {
		r.input, r.manner = "knock\n", keepAlive
	}
	if r.manner == http2 && (strings.HasSuffix(r.path, "/ws") || r.path == "/session") { // the former crashes Engine 29.7
		r.manner = keepAlive
	}
	if strings.HasPrefix(r.path, "/moby.") {
		r = request{method: r.method, path: r.path, body: rt.bodies[0], manner: http2}
		r.header = []string{"Content-Type: application/grpc", "TE: trailers"}
	}
	if g.oneIn(4) {
		r.header = append(r.header, g.oneOf("Accept: application/json-seq", "Accept: application/x-ndjson", "Accept: application/jsonl",
			"Accept-Encoding: gzip", "X-Registry-Auth: ?", "Origin: http://example.com"))
	}
	return r
}

func (g generator) version() string {
	switch newest := fmt.Sprint("/v1.", g.newest); g.IntN(12) {
	case 0, 1, 2:
		return ""
	case 3:
		return g.oneOf("/v1.99", "/v1.11", "/v1.23", "/v2.0", newest+".0")
	case 4, 5, 6:
		return fmt.Sprint("/v1.", g.newest-g.IntN(g.newest-23))
	default:
		return newest
	}
}

func (g generator) query(rt route) string {
	parts := []string{rt.always}
	if !g.oneIn(4) {
		parts = append(parts, g.oneOf(rt.queries...))
	}
	if len(rt.filters) > 0 && !g.oneIn(4) {
		parts = append(parts, "filters="+g.filters(rt))
	}
	if g.oneIn(25) {
		parts = append(parts, g.oneOf("odd=1", "%zz", "a;b"))
	}
	return strings.Join(slices.DeleteFunc(parts, func(p string) bool { return p == "" }), "&")
}

func (g generator) filters(rt route) string {
	key, value, _ := strings.Cut(g.refer(g.oneOf(rt.filters...)), "=")
	text := fmt.Sprintf(g.oneOf(`{%q:[%q]}`, `{%q:{%q:true}}`), key, value)
	if g.oneIn(4) {
		text = g.oneOf(`{`, `[]`, `null`, `{}`, `{"odd":["a"]}`, `{"label":"a"}`, `{"label":["a"],"name":{"b":true}}`,
			fmt.Sprintf(`{%q:{%q:false}}`, key, value))
	}
	return strings.ReplaceAll(url.QueryEscape(text), "%24", "$")
}

func (g generator) addBody(r *request, rt route) {
	contentType := "application/json"
	r.body = g.refer(g.oneOf(rt.bodies...))
	switch {
	case len(rt.filters) > 0 && r.method == "POST" && g.oneIn(6):
		contentType, r.body = "application/x-www-form-urlencoded", "filters="+g.filters(rt)
	case r.body == "":
		return
	case strings.HasPrefix(r.body, "$"):
		contentType = "application/x-tar"
	case g.oneIn(3):
		r.body = g.oneOf("", "null", "[]", "7", "\xff", r.body[:len(r.body)-1], r.body+"}", r.body+"{}", `{"Odd":1,`+r.body[1:])
	case g.oneIn(8):
		contentType = g.oneOf("text/plain", "application/json; charset=utf-8", ";")
	}
	r.header = append(r.header, "Content-Type: "+contentType)
}
