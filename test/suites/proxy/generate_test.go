package proxy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// exchange is the plan of a request and its response.
type exchange struct {
	method            string
	request, response script
	interim           []script
	// lockstep has each end wait until the other one has received a part of the body, before it sends the next.
	lockstep bool
	// early has the server respond before it reads the body, and duplex has both bodies take turns.
	early, duplex bool
	expects       bool // whether the client waits for status 100
	refuses       bool // whether the server then sends the final response instead
	pipelined     bool // whether the next request is sent with this one
	upgrade       bool
	http2         bool // only with real programs
	client        clientEnd
	server        serverEnd
	work          time.Duration // before the response
}

type clientEnd int

const (
	clientStays     clientEnd = iota
	clientAnnounces           // Connection: close
	clientHalfCloses
	clientBreaksOff // within the body
	clientLeaves    // within the response
)

type serverEnd int

const (
	serverStays     serverEnd = iota
	serverAnnounces           // Connection: close
	serverCloses              // without notice, after some work
	serverBreaksOff           // within the body
	serverResets              // within the body
	serverDrops               // the request, after it has read it
)

// isLast reports whether the client's connection is of no use afterwards.
func (e *exchange) isLast() bool {
	return e.client != clientStays || e.server != serverStays || e.upgrade || e.refuses || e.early || e.duplex || e.response.framing == byClose
}

type generator struct{ *rand.Rand }

func (g generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func choose[T any](g generator, from ...T) T { return from[g.IntN(len(from))] }

// session returns the exchanges of one client.
func (g generator) session(host string) []*exchange {
	all := make([]*exchange, 10)
	for i := range all {
		all[i] = g.exchange(host)
	}
	simple := func(e *exchange) bool {
		return !e.isLast() && !e.lockstep && !e.expects && e.request.size()+e.response.size() < 4000
	}
	for i := range len(all) - 1 {
		all[i].pipelined = simple(all[i]) && simple(all[i+1]) && g.oneIn(3)
	}
	return all
}

func (g generator) exchange(host string) *exchange {
	e := &exchange{method: choose(g, "GET", "GET", "POST", "POST", "POST", "PUT", "HEAD", "DELETE", "PATCH", "OPTIONS", "PROPFIND", "purge"), lockstep: g.oneIn(4)}
	if g.oneIn(50) {
		e.work = 70 * time.Millisecond
	}
	old := g.oneIn(12) // HTTP/1.0
	if e.upgrade = !old && g.oneIn(25); e.upgrade {
		e.method = "GET"
	}
	g.request(e, host, old)
	g.response(e, old)
	for _, s := range []*script{&e.request, &e.response} {
		g.Shuffle(len(s.fields), func(i, j int) { s.fields[i], s.fields[j] = s.fields[j], s.fields[i] })
	}
	return e
}

func (g generator) request(e *exchange, host string, old bool) {
	framing := choose(g, byLength, byLength, byLength, byChunks, byChunks, noBody)
	if e.upgrade || slices.Contains([]string{"GET", "HEAD", "OPTIONS", "DELETE"}, e.method) && !g.oneIn(8) || old && framing == byChunks {
		framing = noBody
	}
	r := &e.request
	*r = g.script(e.method+" "+g.target()+" HTTP/1."+map[bool]string{true: "0", false: "1"}[old], framing, requestFields)
	g.add(r, "Host", host)
	switch {
	case e.upgrade:
		g.add(r, "Connection", choose(g, "Upgrade", "keep-alive, upgrade"))
		g.add(r, "Upgrade", "websocket")
		r.parts = g.parts()
		return
	case g.oneIn(8):
		e.client = clientAnnounces
		g.add(r, "Connection", "close")
		return
	case old || g.oneIn(4):
		g.add(r, "Connection", choose(g, "keep-alive", "Keep-Alive"))
	}
	if e.expects = len(r.parts) > 0 && !old && g.oneIn(5); e.expects {
		e.refuses = g.oneIn(3)
		g.add(r, "Expect", choose(g, "100-continue", "100-Continue"))
	} else if len(r.parts) > 1 && g.oneIn(5) {
		switch g.IntN(3) {
		case 0:
			e.early = true
		case 1:
			e.duplex = true
		default:
			e.client = clientBreaksOff
		}
	} else if g.oneIn(15) {
		e.client, e.lockstep, r.cuts = clientHalfCloses, false, nil
	}
}

func (g generator) response(e *exchange, old bool) {
	if e.upgrade {
		e.response = g.script("HTTP/1.1 101 "+choose(g, "Switching Protocols", "Web Socket Protocol Handshake"), noBody, responseFields)
		g.add(&e.response, "Connection", "Upgrade")
		g.add(&e.response, "Upgrade", choose(g, "websocket", "WebSocket"))
		e.response.parts = g.parts()
		return
	}
	status := choose(g, "200 OK", "200 OK", "200 OK", "200 ", "201 Stored", "204 No Content", "206 Partial Content", "304 Not Modified", "302 Found", "401 Go away",
		"404 NOT FOUND", "413 Payload Too Large", "299 Other", "500 Internal Server Error", "503 Service Unavailable", "599 Unknown")
	framing := choose(g, byLength, byLength, byLength, byChunks, byChunks, byClose)
	if old && framing == byChunks || e.early && framing == byClose {
		framing = byLength
	}
	r := &e.response
	*r = g.script("HTTP/1.1 "+status, framing, responseFields)
	if code := status[:3]; code == "204" {
		*r = g.script(r.line, noBody, responseFields)
	} else if code == "304" || e.method == "HEAD" { // the fields describe a body that is not sent
		r.framing, r.parts, r.trailer = noBody, nil, nil
	}
	for !old && g.oneIn(12) {
		e.interim = append(e.interim, g.script("HTTP/1.1 "+choose(g, "102 Processing", "103 Early Hints", "103 Hints"), noBody, responseFields))
	}
	if e.duplex = e.duplex && len(r.parts) >= len(e.request.parts); e.early || e.duplex || e.refuses || e.client > clientAnnounces {
		return
	}
	switch n := g.IntN(30); {
	case n < 3:
		e.server = serverAnnounces
		g.add(r, "Connection", "close")
	case n < 6:
		e.server = serverCloses
	case n == 6:
		e.server, e.interim = serverDrops, nil
	case n == 7 && len(r.parts) > 1 && framing != byClose:
		e.server = serverBreaksOff
	case n == 8 && len(r.parts) > 1:
		e.server = serverResets
	case n == 9 && len(r.parts) > 1:
		e.client, e.lockstep = clientLeaves, true
	}
}

var (
	requestFields = []field{
		{"Accept", "*/*"}, {"Accept-Encoding", "gzip, br"}, {"User-Agent", "test/1.0"}, {"Cookie", "a=1; b=2"}, {"Cookie", "c=3"}, {"Pragma", "no-cache"},
		{"Authorization", "Bearer x"}, {"Content-Type", "a/b; c=d"}, {"x-amz-meta-owner", "ann"}, {"Idempotency-Key", "1"}, {"Range", "bytes=0-"},
		{"Proxy-Authorization", "Basic eDp5"}, {"X-Forwarded-For", "192.0.2.1"}, {"X-Forwarded-Proto", "https"}, {"SOAPAction", `"urn:a"`},
	}
	responseFields = []field{
		{"Date", "Thu, 24 Dec 2026 18:00:00 GMT"}, {"Content-Type", "text/html"}, {"Set-Cookie", "a=1"}, {"Set-Cookie", "b=2; Secure"}, {"Pragma", "no-cache"},
		{"ETag", `"1"`}, {"WWW-Authenticate", "Basic"}, {"x-amz-meta-owner", "ann"}, {"Content-Encoding", "gzip"}, {"Location", "/b%2Fc"}, {"Link", "</a>"},
		{"Proxy-Authenticate", "Basic"}, {"Alt-Svc", "clear"}, {"Keep-Alive", "timeout=5"},
	}
	oddFields = []field{{"X-Empty", ""}, {"X_Under.score", "a"}, {"X-Text", "caf\xc3\xa9 \xff"}, {"X-List", "a,  b\tc"}, {"!#$%&'*+-^`|~", "a"}}
)

func (g generator) script(line string, framing framing, usual []field) script {
	s := script{line: line, framing: framing, space: choose(g, " ", " ", " ", "", " \t "), chunkSize: choose(g, "%x", "%x", "%X", "%08x", `%x;a="b"`), oneChunk: g.oneIn(5)}
	for range g.IntN(choose(g, 7, 7, 7, 30)) {
		f := choose(g, choose(g, usual, usual, oddFields)...)
		g.add(&s, f.name, f.value)
	}
	if g.oneIn(20) {
		g.add(&s, "X-Long", strings.Repeat("x", choose(g, 4000, 8100, 20000)))
	}
	for g.oneIn(6) {
		s.cuts = append(s.cuts, g.IntN(150))
	}
	slices.Sort(s.cuts)
	if framing != noBody && !g.oneIn(8) {
		s.parts = g.parts()
	}
	if framing == byLength {
		g.add(&s, "Content-Length", strconv.Itoa(s.size()))
	} else if framing == byChunks {
		g.add(&s, "Transfer-Encoding", choose(g, "chunked", "Chunked"))
		if g.oneIn(3) {
			s.trailer = []field{{g.spell("X-Checksum"), "1"}, {g.spell("Server-Timing"), "a"}}
			if g.oneIn(2) {
				g.add(&s, "Trailer", "X-Checksum, Server-Timing")
			}
		}
	}
	return s
}

func (g generator) add(s *script, name, value string) {
	s.fields = append(s.fields, field{g.spell(name), value})
}

func (g generator) spell(name string) string {
	return choose(g, name, name, name, strings.ToLower(name), strings.ToUpper(name))
}

func (g generator) parts() (parts [][]byte) {
	for range choose(g, 1, 1, 2, 3, 4) {
		part := make([]byte, 1+g.IntN(choose(g, 3, 100, 100, 100, 5000, 9000, 100_000)))
		for i := 0; i < len(part); i += 1 + len(part)/50 {
			part[i] = byte(g.Uint32())
		}
		if g.oneIn(10) { // looks like the end of a body
			part = append(part, "\r\n0\r\n\r\n"...)
		}
		parts = append(parts, part)
	}
	return parts
}

func (g generator) target() (target string) {
	for range 1 + g.IntN(3) {
		target += "/" + choose(g, "a", "b.txt", "", ".", "a%2Fb", "a%2fb|c", "%41", "a%20b", "a+b", "[1]", "{a}^", "a;b=c", "caf\xc3\xa9", "%C3%A9", "~:@!$&'()*,=", `"<>`, "a%25b")
	}
	if g.oneIn(3) {
		target += "?" + choose(g, "", "a=1&a=2", "a=%zz", "a;b", "a=[1]|{2}", "b=/../", fmt.Sprint("a=", strings.Repeat("1", 3000)))
	}
	return target
}
