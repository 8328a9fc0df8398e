// Package hijack proxies the requests after which the Docker Engine takes over the HTTP connection, such as attach, exec and build
// sessions.
//
// For attach and exec, the engine takes the connection over even if the request has no upgrade headers. But a proxy can tell only from the
// status 101 that the connection no longer carries HTTP. The proxy therefore always asks the engine for an upgrade, and gives the client
// the status that the client expects; see [Allow].
//
// No other request may upgrade its connection, because the router could not check the requests that follow.
//
// [AllowDuplex] lets a reverse proxy send a response while it is still reading the request's body.
package hijack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httputil"
	"regexp"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
)

var (
	// streams matches the requests for which the engine needs no upgrade. A path may begin with that of another node.
	streams = regexp.MustCompile(`^POST (/mesh/nodes/[^/]+)?/(containers/.+/attach|exec/.+/start)$`)
	// sessions matches the requests for which it needs only the header Upgrade.
	sessions  = regexp.MustCompile(`^POST /(session|grpc)$`)
	webSocket = regexp.MustCompile(`^GET /containers/.+/attach/ws$`)
)

// Applies reports whether the engine may take over the connection of a request. The path must be without the version.
func Applies(r *http.Request) bool {
	line := r.Method + " " + r.URL.Path
	return streams.MatchString(line) || sessions.MatchString(line) || webSocket.MatchString(line)
}

// CheckProtocol returns an error for a request in HTTP/2 that needs its connection. The input would be lost, and Docker Engine 29.7 crashes
// on such a request for a WebSocket.
func CheckProtocol(w http.ResponseWriter, r *http.Request) error {
	if r.ProtoMajor < 2 || !Applies(r) {
		return nil
	}
	body, err := wire.PeekBody(w, r)
	var exec struct{ Detach bool }
	if err != nil || strings.HasSuffix(r.URL.Path, "/start") && wire.DecodeLikeEngine(body, &exec) && exec.Detach {
		return err
	}
	return fault.Invalid("this request takes over its connection, and so needs HTTP/1.1")
}

// errEnded tells the proxy that the response has been sent.
var errEnded = errors.New("the stream has ended")

// Allow prepares a proxy for one request, and returns the request to serve. The proxy must have a ModifyResponse and an ErrorHandler.
func Allow(proxy *httputil.ReverseProxy, w http.ResponseWriter, r *http.Request) *http.Request {
	_, asked := r.Header["Upgrade"]
	allowed := Applies(r) && r.ProtoMajor == 1
	if !asked && !allowed {
		return r
	}
	r = r.Clone(r.Context())
	switch line := r.Method + " " + r.URL.Path; {
	case !allowed:
		r.Header.Del("Upgrade")
		return r
	case streams.MatchString(line):
		r.Header.Set("Upgrade", "tcp")
		r.Header.Set("Connection", "Upgrade")
	case sessions.MatchString(line):
		r.Header.Set("Connection", "Upgrade")
	}
	modify, fail := proxy.ModifyResponse, proxy.ErrorHandler
	proxy.ModifyResponse = func(res *http.Response) error {
		err := modify(res)
		if err != nil || res.StatusCode != http.StatusSwitchingProtocols {
			return err
		}
		if !asked {
			withoutUpgrade(res)
		}
		return cmp.Or(connect(r.Context(), w, res), errEnded)
	}
	proxy.ErrorHandler = func(w http.ResponseWriter, r *http.Request, err error) {
		if !errors.Is(err, errEnded) {
			fail(w, r, err)
		}
	}
	return r
}

// withoutUpgrade changes a response into the one that the engine sends if the client has not asked for an upgrade.
func withoutUpgrade(res *http.Response) {
	res.Status = "200 OK"
	res.Header.Del("Connection")
	res.Header.Del("Upgrade")
	res.Header.Set("Content-Type", "application/vnd.docker.raw-stream")
}

// connect sends the head of a response, and then copies in both directions until both have ended, or ctx has. It returns an error only if
// the client has got nothing.
func connect(ctx context.Context, w http.ResponseWriter, res *http.Response) error {
	engine, ok := res.Body.(io.ReadWriteCloser)
	if !ok {
		return errors.New("the response has status 101, but is no upgrade")
	}
	client, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return fmt.Errorf("take over the connection: %w", err)
	}
	defer client.Close()
	defer context.AfterFunc(ctx, func() { _ = engine.Close() })()
	header := w.Header()
	maps.Copy(header, res.Header)
	// If the client has gone, the copies fail too.
	_, _ = fmt.Fprintf(buffered, "HTTP/1.1 %s\r\n", res.Status)
	_ = header.Write(buffered)
	_, _ = buffered.WriteString("\r\n")
	_ = buffered.Flush()

	inputEnded := make(chan struct{})
	go func() {
		defer close(inputEnded)
		early := io.LimitReader(buffered, int64(buffered.Reader.Buffered()))
		_, _ = io.Copy(engine, io.MultiReader(early, client)) // a process that has closed its input may still have output
		closeWrite(engine)
	}()
	_, err = io.Copy(client, engine)
	if err != nil {
		_ = client.Close()
		_ = engine.Close()
	}
	closeWrite(client)
	<-inputEnded
	return nil
}

// closeWrite tells the other end that nothing more comes.
func closeWrite(c io.Closer) {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // fails only if the other end has gone
		return
	}
	_ = c.Close()
}
