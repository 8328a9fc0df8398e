package wire

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// hangupCheck is the time between two looks at a client that has closed its sending side.
const hangupCheck = 200 * time.Millisecond

type sendingKey struct{}

// UntilHangup returns a request whose context ends only when its client has gone. net/http also ends it if the client closes just its
// sending side and waits for the response, as socat and "nc -N" do. Only unix sockets show the difference. The caller calls done
// after the request.
func UntilHangup(r *http.Request, conn net.Conn) (_ *http.Request, done func()) {
	if r.ProtoMajor > 1 || conn.LocalAddr().Network() != "unix" {
		return r, func() {}
	}
	sending := r.Context()
	ctx, cancel := context.WithCancel(context.WithValue(context.WithoutCancel(sending), sendingKey{}, sending))
	stop := context.AfterFunc(sending, func() {
		defer cancel()
		for {
			_, err := conn.Write(nil) // it sends nothing, and fails if either end has closed the socket
			if err != nil || !tick.Sleep(ctx, hangupCheck) {
				return
			}
		}
	})
	return r.WithContext(ctx), func() { stop(); cancel() }
}

// AfterHalfClose is like context.AfterFunc, but calls f when the client of a request has closed its sending side.
func AfterHalfClose(ctx context.Context, f func()) (stop func() bool) {
	if sending, ok := ctx.Value(sendingKey{}).(context.Context); ok {
		return context.AfterFunc(sending, f)
	}
	return context.AfterFunc(ctx, f)
}
