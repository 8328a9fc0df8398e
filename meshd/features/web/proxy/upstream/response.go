package upstream

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"net/textproto"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
)

// readResponse reads the head of the final response, and passes on any 1xx responses before it. The body is http.NoBody if none follows,
// and must otherwise be replaced.
func readResponse(from *bufio.Reader, r *http.Request, m *Message) (*http.Response, error) {
	const version = "HTTP/"
	for {
		if first, _ := from.Peek(min(from.Buffered(), len(version))); !strings.HasPrefix(version, string(first)) {
			return nil, errors.New("malformed HTTP response") // another protocol may never send an empty line
		}
		head, err := http1.ReadHead(from, MaxResponseHeader)
		if err != nil {
			return nil, fmt.Errorf("read the response: %w", err)
		}
		res := parseUsual(head, r.Method)
		if res == nil {
			if res, err = http1.Parse(head, func(from *bufio.Reader) (*http.Response, error) { return http.ReadResponse(from, r) }); err != nil {
				return nil, err
			}
			head.Correct(res.Header)
		}
		switch switches := res.StatusCode == http.StatusSwitchingProtocols; {
		case switches && !m.Upgrade || res.StatusCode < http.StatusContinue:
			return nil, fmt.Errorf("the task responds with status %d, which nobody asked for", res.StatusCode)
		case switches || res.StatusCode >= http.StatusOK:
			m.Response = head
			return res, nil
		case m.Early != nil:
			m.Early(res.StatusCode, res.Header, head)
		}
	}
}

// parseUsual is the fast path for a response with a length that needs no special handling. For any other response it returns nil. The
// caller then falls back to net/http, which takes twice the CPU time.
func parseUsual(head http1.Head, method string) *http.Response {
	text, ok := strings.CutSuffix(string(head), "\r\n")
	first, lines, _ := strings.Cut(text, "\r\n")
	status := statusOf(first)
	if !ok || method == http.MethodHead || status < http.StatusOK || status == http.StatusNoContent || status == http.StatusNotModified {
		return nil
	}
	header, length := headerOf(lines)
	if length < 0 {
		return nil
	}
	res := &http.Response{StatusCode: status, Header: header, ContentLength: int64(length)}
	if length == 0 {
		res.Body = http.NoBody
	}
	return res
}

// statusOf returns the code in an HTTP/1.1 status line, or zero if the line is not one.
func statusOf(line string) int {
	code, found := strings.CutPrefix(line, "HTTP/1.1 ")
	const digits = 3
	if !found || len(code) < digits || len(code) > digits && code[digits] != ' ' || !httpguts.ValidHeaderFieldValue(code) {
		return 0
	}
	n, err := strconv.ParseUint(code[:digits], 10, 0)
	if err != nil {
		return 0
	}
	return int(n)
}

// headerOf parses response header lines and returns the header and the content length. The length is -1 if net/http has to parse
// the response.
func headerOf(lines string) (http.Header, int) {
	count := strings.Count(lines, "\n")
	header, values, length := make(http.Header, count), make([]string, count), -1
	for i := range values {
		var line string
		line, lines, _ = strings.Cut(lines, "\r\n")
		name, value, found := strings.Cut(line, ":")
		if !found || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, -1
		}
		name, value = textproto.CanonicalMIMEHeaderKey(name), strings.Trim(value, " \t")
		switch name {
		case "Content-Length":
			n, err := strconv.ParseUint(value, 10, 31)
			if err != nil || length >= 0 {
				return nil, -1
			}
			length = int(n)
		case "Connection":
			if !strings.EqualFold(value, "keep-alive") {
				return nil, -1
			}
		case "Transfer-Encoding", "Trailer":
			return nil, -1
		}
		if before, has := header[name]; has {
			header[name] = append(before, value)
		} else {
			values[i] = value
			header[name] = values[i : i+1 : i+1]
		}
	}
	return header, length
}
