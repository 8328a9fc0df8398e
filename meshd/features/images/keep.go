package images

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// pathKeep is where the leader calls a node's keepHandler, with POST through the tunnel.
const pathKeep = "/mesh/images/keep"

// keepTimeout limits the making of one copy.
const keepTimeout = time.Hour

// errNotKept means that a node has answered, and does not have the image.
var errNotKept = errors.New("the node has no copy")

type keepResult struct {
	Kept  bool
	Error string `json:",omitempty"`
}

// keepHandler serves the leader's requests to keep a copy of an image. ensure returns nil when the node has it.
func keepHandler(ensure func(ctx context.Context, image string) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush() // the tunnel limits the wait for the header
		result := keepResult{Kept: true}
		if err := ensure(r.Context(), r.URL.Query().Get("image")); err != nil {
			result = keepResult{Error: protocol.Truncate(err.Error(), protocol.MaxStatusText)}
		}
		_ = json.NewEncoder(w).Encode(result) // fails only if the leader has disconnected
	})
}

// keep asks a node to keep a copy of an image, and waits until it has one.
func keep(ctx context.Context, nodes http.RoundTripper, node, image string) error {
	ctx, cancel := context.WithTimeout(ctx, keepTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node+pathKeep+"?image="+url.QueryEscape(image), nil)
	if err != nil {
		return err
	}
	resp, err := nodes.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return tunnel.StatusError(resp)
	}
	var result keepResult
	if err := tunnel.NewDecoder(resp.Body, 8*protocol.MaxStatusText).Decode(&result); err != nil || result.Kept {
		return err
	}
	return fmt.Errorf("%w: %s", errNotKept, protocol.Printable(result.Error))
}
