package agent

import (
	"context"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Client connects to managers. The address has the form host:port.
type Client interface {
	// Call sends in and decodes the response into out.
	Call(ctx context.Context, addr, path string, in, out any) error
	// Open sends in and returns the stream of responses, which ends with ctx.
	Open(ctx context.Context, addr, path string, in any) (Stream, error)
	// OpenSink returns a stream to the manager, which ends with ctx.
	OpenSink(ctx context.Context, addr, path string) (Sink, error)
}

// Stream receives values from a manager.
type Stream interface {
	Next(v any) error
	// Close ends the stream. A pending Next returns.
	Close() error
}

// Sink sends values to a manager.
type Sink interface {
	// Send returns an error once the manager no longer accepts values.
	Send(v any) error
	Close() error
}

// Remote returns a Client that connects to real managers.
func Remote(c *rpc.Client) Client { return remoteClient{c} }

// partial is a Stream that can report the parts of a large message as they arrive.
type partial interface{ OnPart(fn func()) }

var _ partial = (*rpc.Stream)(nil)

type remoteClient struct{ *rpc.Client }

func (c remoteClient) Open(ctx context.Context, addr, path string, in any) (Stream, error) {
	s, err := c.Client.Open(ctx, addr, path, in)
	if err != nil {
		return nil, err // not s: a nil *rpc.Stream is a non-nil Stream
	}
	return s, nil
}

func (c remoteClient) OpenSink(ctx context.Context, addr, path string) (Sink, error) {
	s, err := c.Client.OpenSink(ctx, addr, path)
	if err != nil {
		return nil, err // as above
	}
	return s, nil
}
