package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

// What a task could read differently than the proxy does not reach it as it was sent.
func TestAmbiguousRequests(t *testing.T) {
	needSite(t)
	t.Parallel()
	s := newService(t, "http")
	l, err := net.Listen("tcp", s.address(0).String())
	must(t, err)
	defer l.Close()
	go func() { // responds with what it has received
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			var m message
			if from := bufio.NewReader(conn); m.readHead(from) == nil && m.readBody(from, noBody, func(int) {}) == nil {
				m.remove("Host", "X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Host", "X-Forwarded-Port", "X-Real-Ip", "Forwarded")
				fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n%s %v %s %v", m.line, m.fields, m.body, m.trailer)
			}
			conn.Close()
		}
	}()
	s.setTasks(t, 0)
	const post, chunked = "POST / HTTP/1.1\r\n", "Transfer-Encoding: chunked\r\n"
	for _, c := range []struct {
		only       way // or empty for both
		text, want string
	}{
		{"", post + chunked + "Content-Length: 1\r\n\r\n2\r\nab\r\n0\r\n\r\n", "POST / HTTP/1.1 [{Transfer-Encoding chunked}] ab []"},
		{"", post + "Content-Length: 2\r\nContent-Length: 2\r\n\r\nab", "POST / HTTP/1.1 [{Content-Length 2}] ab []"},
		{"", post + "Content-Length: 010\r\n\r\n0123456789", "POST / HTTP/1.1 [{Content-Length 10}] 0123456789 []"}, // not octal
		{"", post + "Content-Length: 2\r\nConnection: content-length, host\r\n\r\nab", "POST / HTTP/1.1 [{Content-Length 2}] ab []"},
		{"", post + "A: b\r\n Content-Length: 2\r\n\r\n", "POST / HTTP/1.1 [{A b Content-Length: 2}]  []"},
		{"", "POST / HTTP/1.0\r\n" + chunked + "Content-Length: 1\r\n\r\na", "POST / HTTP/1.1 [{Content-Length 1}] a []"},
		{"", post + chunked + "\r\n0\r\nContent-Length: 5\r\nX-Forwarded-For: 192.0.2.1\r\nA: b\r\n\r\n", "POST / HTTP/1.1 [{Transfer-Encoding chunked}]  [{A b}]"},
		{"", "GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n", "GET / HTTP/1.1 []  []"},
		{"", post + "Content-Length: 2\r\nContent-Length: 3\r\n\r\nabc", "400 Bad Request"},
		{"", post + "Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n", "400 Bad Request"},
		{"", post + chunked + "\r\n2\nab\r\n0\r\n\r\n", "400 Bad Request"},
		{"", post + "Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", "501 Not Implemented"},
		{byName, "TRACE / HTTP/1.1\r\n\r\n", "405 Method Not Allowed"},
		{byName, "GET /a#/b\\c|%2F?d#e HTTP/1.1\r\n\r\n", "GET /a%23/b%5Cc|%2F?d#e HTTP/1.1 []  []"},
		{byName, "GET /admin\xa0 HTTP/1.1\r\n\r\n", "GET /admin%A0 HTTP/1.1 []  []"},
	} {
		for _, w := range []way{call, byName} {
			if c.only != "" && c.only != w {
				continue
			}
			conn, err := net.Dial("tcp", s.at(w).String())
			must(t, err)
			conn.SetDeadline(time.Now().Add(deadline))
			io.WriteString(conn, strings.Replace(c.text, "\r\n", "\r\nHost: "+s.host()+"\r\n", 1))
			var m message
			from := bufio.NewReader(conn)
			m.readHead(from)
			m.readBody(from, byClose, func(int) {})
			if conn.Close(); !strings.HasPrefix(string(m.body), c.want) {
				t.Errorf("%q by %s: got %q, want %q", c.text, w, m.body, c.want)
			}
		}
	}
}
