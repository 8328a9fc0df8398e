package upstream

import (
	"bufio"
	"bytes"
	"net/http"
	"net/textproto"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/meshd/meshd/meshd/web/http1"
)

// readWhole is the fast path for parsing a response that is fully buffered and needs no special handling. For any other response
// it consumes nothing and returns nil. The caller then falls back to net/http, which takes twice the CPU time.
func readWhole(from *bufio.Reader, method string) *http.Response {
	const end = "\r\n\r\n"
	buffered, _ := from.Peek(from.Buffered())
	head := bytes.Index(buffered, []byte(end)) + len(end)
	if head < len(end) || method == http.MethodHead {
		return nil
	}
	first, lines, _ := strings.Cut(string(buffered[:head-len("\r\n")]), "\r\n")
	status := statusOf(first)
	if status < http.StatusOK || status == http.StatusNoContent || status == http.StatusNotModified {
		return nil
	}
	header, length := headerOf(lines)
	if length < 0 || length > len(buffered)-head {
		return nil
	}
	res := &http.Response{StatusCode: status, Header: header, ContentLength: int64(length), Body: http.NoBody}
	if length > 0 {
		body := bytes.Clone(buffered[head : head+length])
		res.Body = &http1.Body{Reader: *bytes.NewReader(body), Bytes: body}
	}
	_, _ = from.Discard(head + length)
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
		case "Transfer-Encoding", "Trailer", "Pragma":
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
