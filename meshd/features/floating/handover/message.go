package handover

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/overlay/nft"
)

// The paths of the requests between nodes. The package comment shows their order.
const (
	pathPull    = "/carry/pull"
	pathShare   = "/carry/share"
	pathAdopt   = "/carry/adopt"
	pathEgress  = "/carry/egress"
	pathFollow  = "/carry/follow"
	pathStay    = "/carry/stay"
	pathLeave   = "/carry/leave"
	pathPackets = "/carry/packets"
)

const (
	// maxBatch is the number of connections or callers in a message, and maxMessage its size in bytes.
	maxBatch, maxMessage = 4096, 2 << 20
	// maxRelays is the number of former holders of an address that get packets.
	maxRelays = 8
	// callTime is the timeout of a request. The next round repeats it.
	callTime = 10 * time.Second
)

// message is a request or a response. Each path uses some of the fields.
type message struct {
	Addr netip.Addr `json:",omitzero"`
	// To is the new holder.
	To          string            `json:",omitempty"`
	Connections []ipvs.Connection `json:",omitempty"`
	// Via is the old holder's address on the link. Without one, packets take the tunnel.
	Via netip.Addr `json:",omitzero"`
	// Callers and All say what the new holder relays, see nft.Relay.
	Callers []nft.Caller `json:",omitempty"`
	All     bool         `json:",omitempty"`
	// Former has the Via of all nodes that serve connections of the address, by ID.
	Former map[string]netip.Addr `json:",omitempty"`
}

// errRefused means that the caller has no part in a move of the address.
var errRefused = errors.New("the address is not moving between these nodes")

// readMessage reads and checks what another node has sent.
func readMessage(r io.Reader) (m message, err error) {
	if err := json.NewDecoder(io.LimitReader(r, maxMessage)).Decode(&m); err != nil {
		return message{}, err
	}
	if len(m.Connections) > maxBatch || len(m.Callers) > maxBatch || len(m.Former) > maxRelays {
		return message{}, errors.New("too many items")
	}
	foreign := func(via netip.Addr) bool { return via.IsValid() && via.BitLen() != m.Addr.BitLen() }
	bad := !m.Addr.IsValid() || foreign(m.Via) || slices.ContainsFunc(m.Connections, func(c ipvs.Connection) bool {
		return !c.Valid() || c.To.Addr() != m.Addr && c.Source.Addr() != m.Addr
	})
	for _, via := range m.Former {
		bad = bad || foreign(via)
	}
	if bad {
		return message{}, errors.New("invalid address")
	}
	return m, nil
}

type handler func(ctx context.Context, caller string, m message) (message, error)

func (c *Carrier) handlers() map[string]handler {
	return map[string]handler{
		pathPull: c.handlePull, pathShare: c.handleShare, pathAdopt: c.handleAdopt, pathEgress: c.handleEgress,
		pathFollow: c.handleFollow, pathStay: c.handleStay, pathLeave: c.handleLeave,
	}
}

func (c *Carrier) serve() {
	c.cfg.Nodes.Handle("POST "+pathPackets, &c.tunnel)
	for path, h := range c.handlers() {
		c.cfg.Nodes.Handle("POST "+path, h)
	}
}

// ServeHTTP implements http.Handler.
func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	http.NewResponseController(w).SetReadDeadline(time.Now().Add(callTime))
	m, err := readMessage(r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	switch out, err := h(r.Context(), bulk.Caller(r), m); {
	case errors.Is(err, errRefused):
		http.Error(w, err.Error(), http.StatusForbidden)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		out.Addr = m.Addr
		_ = json.NewEncoder(w).Encode(out) // the caller notices
	}
}

// call sends a request to a node, which may be this one.
func (c *Carrier) call(ctx context.Context, node, path string, m message) (out message, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	if node == c.cfg.Self {
		return c.handlers()[path](ctx, node, m)
	}
	text, _ := json.Marshal(m) // plain values
	body, err := c.post(ctx, node, path, bytes.NewReader(text))
	if err == nil {
		defer body.Close()
		out, err = readMessage(body)
	}
	if err == nil && out.Addr != m.Addr {
		err = errors.New("response about another address")
	}
	if err != nil {
		return message{}, fmt.Errorf("%s on node %s: %w", path, node, err)
	}
	return out, nil
}

func (c *Carrier) post(ctx context.Context, node, path string, body io.Reader) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node+path, body)
	if err != nil {
		return nil, err
	}
	r.Header["Idempotency-Key"] = nil // lets the transport repeat it if an idle connection was closed
	res, err := c.cfg.Nodes.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if res.StatusCode == http.StatusOK {
		return res.Body, nil
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusForbidden {
		return nil, errRefused
	}
	why, _ := io.ReadAll(io.LimitReader(res.Body, 200))
	return nil, fmt.Errorf("status %d: %q", res.StatusCode, bytes.TrimSpace(why))
}
