package disk

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errhttp"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// Give has a node carry out the order, and waits for the result. progress may be nil. Errors of the node keep their errdefs class. After
// errdefs.ErrUnavailable, it is unknown how far the node got. The size of the result is bounded, but the caller must check its content.
func (o Order[In, Out]) Give(ctx context.Context, c Client, node string, in In, progress func(Progress)) (out Out, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	result, err := c.give(ctx, node, OrderPath+string(o), body, progress)
	if err != nil {
		return out, err
	}
	if err := rpc.UnmarshalAnswer(result, &out); err != nil {
		return out, errInvalidResult
	}
	return out, nil
}

var errInvalidResult = errdefs.ErrFailedPrecondition.WithMessage("the node has sent an invalid result")

func (c Client) give(ctx context.Context, node, path string, body []byte, progress func(Progress)) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var renewing sync.WaitGroup
	defer renewing.Wait()
	defer cancel(nil)
	lease := "?" + rand.Text()
	renewing.Go(func() { every(ctx, renewal, func() { c.renew(ctx, node, lease) }) })
	silent := time.AfterFunc(silence, func() { cancel(unavailable("the node has not responded for %v", silence)) })
	defer silent.Stop()
	response, err := c.post(ctx, node, path+lease, body)
	if err != nil {
		return nil, explain(ctx, err)
	}
	defer response.Close()
	result, err := readResponse(response, func(p Progress) {
		silent.Stop()
		if progress != nil && p != (Progress{}) {
			progress(p)
		}
		silent.Reset(silence)
	})
	return result, explain(ctx, err)
}

// renew extends the lease of an order. If that fails several times, the node ends the order.
func (c Client) renew(ctx context.Context, node, lease string) {
	ctx, cancel := context.WithTimeout(ctx, 2*renewal)
	defer cancel()
	if response, err := c.post(ctx, node, renewPath+lease, nil); err == nil {
		response.Close()
	}
}

func (c Client) post(ctx context.Context, node, path string, body []byte) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := c.Nodes.RoundTrip(req)
	if err != nil {
		return nil, unavailable("%s", printable(err.Error(), maxError))
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	resp.Body.Close()
	return nil, tunnel.StatusError(resp)
}

// readResponse returns the result in the messages of a node.
func readResponse(r io.Reader, progress func(Progress)) ([]byte, error) {
	for messages := tunnel.NewDecoder(r, maxMessage); ; {
		var m message
		if err := messages.Decode(&m); err != nil {
			return nil, unavailable("lost the connection to the node: %s", printable(err.Error(), maxError))
		}
		progress(Progress{printable(m.Progress.Step, maxStep), max(m.Progress.Done, 0), max(m.Progress.Total, 0)})
		switch m.Status {
		case 0:
		case http.StatusOK:
			_, _ = io.CopyN(io.Discard, r, 2) // at the end of the body, the connection is kept for the next order
			return m.Result, nil
		default:
			return nil, rpc.Errorf(errhttp.ToNative(m.Status), "%s", printable(m.Error, maxError))
		}
	}
}

func printable(text string, size int) string {
	return protocol.Truncate(protocol.Printable(text), size)
}
