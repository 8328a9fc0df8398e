package engineapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

// patience is the time after which a response counts as missing.
const patience = time.Minute

// How a client sends a request, and how it closes.
const (
	keepAlive = "keeps the connection"
	closing   = "asks to close"
	http10    = "HTTP/1.0"
	http2     = "HTTP/2"
	chunked   = "chunked"
	halfClose = "closes its half"
	breakOff  = "breaks off in the body"
	expecting = "expects 100"
)

// request has words such as $running for the objects of a scene.
type request struct {
	method, version, path, query string
	header                       []string
	body, manner                 string
	// input is sent after the head of the response, if the engine has taken over the connection.
	input string
}

func (r request) String() string {
	return fmt.Sprintf("%s %s%s?%s %q, body %.200q, %s", r.method, r.version, r.path, r.query, r.header, r.body, r.manner)
}

func (r request) target() string { return strings.TrimSuffix(r.version+r.path+"?"+r.query, "?") }

type response struct {
	status int
	header http.Header
	body   string
	// failure is set if the response has not ended properly.
	failure string
}

func readResponse(res *http.Response, body io.Reader) response {
	data, err := io.ReadAll(body)
	out := response{status: res.StatusCode, header: res.Header, body: string(data)}
	if err != nil {
		out.failure = "broken body"
	}
	return out
}

// send writes the bytes of a request itself, because a library would mend it.
func send(ctx context.Context, socket string, r request) response {
	if r.manner == http2 {
		return sendHTTP2(ctx, socket, r)
	}
	conn, err := new(net.Dialer).DialUnix(ctx, "unix", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return response{failure: err.Error()}
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(patience))
	go func() {
		_, _ = io.WriteString(conn, r.encode()) // the server need not read it all
		if r.manner == halfClose || r.manner == breakOff {
			_ = conn.CloseWrite()
		}
	}()
	in := bufio.NewReader(conn)
	res, err := http.ReadResponse(in, &http.Request{Method: r.method})
	if err == nil && res.StatusCode == http.StatusContinue {
		res, err = http.ReadResponse(in, &http.Request{Method: r.method})
	}
	if err != nil {
		return response{failure: "no response"}
	}
	if r.input == "" || res.StatusCode >= 300 {
		return readResponse(res, res.Body)
	}
	_, _ = io.WriteString(conn, r.input)
	if res.StatusCode == http.StatusSwitchingProtocols {
		return readResponse(res, in)
	}
	return readResponse(res, res.Body)
}

func (r request) encode() string {
	protocol, header, body := "HTTP/1.1", append([]string{"Host: docker", "User-Agent: comparison"}, r.header...), r.body
	length := fmt.Sprint("Content-Length: ", len(body))
	switch r.manner {
	case http10:
		protocol = "HTTP/1.0"
	case closing:
		header = append(header, "Connection: close")
	case expecting:
		header = append(header, "Expect: 100-continue")
	case breakOff:
		body = body[:len(body)/2]
	case chunked:
		length, body = "Transfer-Encoding: chunked", "0\r\n\r\n"
		if r.body != "" {
			body = fmt.Sprintf("%x\r\n%s\r\n%s", len(r.body), r.body, body)
		}
	}
	return fmt.Sprintf("%s %s %s\r\n%s\r\n%s\r\n\r\n%s", r.method, r.target(), protocol, strings.Join(header, "\r\n"), length, body)
}

func sendHTTP2(ctx context.Context, socket string, r request) response {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
		DisableCompression: true, Protocols: &http.Protocols{},
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, r.method, "http://docker"+r.target(), strings.NewReader(r.body))
	if err != nil {
		return response{failure: err.Error()}
	}
	for _, line := range r.header {
		if name, value, _ := strings.Cut(line, ": "); name != "Connection" && name != "Upgrade" { // HTTP/2 has neither
			req.Header.Add(name, value)
		}
	}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return response{failure: "no response"}
	}
	defer res.Body.Close()
	out := readResponse(res, res.Body)
	for name, values := range res.Trailer {
		out.header["Trailer "+name] = values
	}
	return out
}
