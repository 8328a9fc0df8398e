package images

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/images/transfer"
)

// Fetcher gets images from other nodes.
type Fetcher struct {
	Store *transfer.Store
	// Transport takes URLs whose host is the ID of a node.
	Transport http.RoundTripper

	running sync.Map // *fetch, by alias
}

// Progress counts the bytes of the layers that the engine lacked. Total is zero until they are known.
type Progress struct{ Received, Total int64 }

type fetch struct {
	received, total atomic.Int64
	done            chan struct{}
	err             error // set before done is closed
}

// Fetch loads a pinned image from a node into the engine. It calls report once a second and at the end, and fails if the node stalls.
// Calls for the same image take turns, so that it travels once.
func (f *Fetcher) Fetch(ctx context.Context, image, nodeID string, report func(Progress)) error {
	alias, err := transfer.Alias(image)
	if err != nil {
		return err
	}
	own := &fetch{done: make(chan struct{})}
	for {
		other, busy := f.running.LoadOrStore(alias, own)
		if !busy {
			break
		}
		if other.(*fetch).follow(ctx.Done(), report); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	go func() {
		defer close(own.done)
		defer f.running.Delete(alias)
		if _, own.err = f.Store.Find(ctx, image); errdefs.IsNotFound(own.err) {
			query := url.Values{"image": {image}, "platform": {transfer.Platform()}}
			own.err = own.run(ctx, f.Store, image, peer{f.Transport, nodeID, query.Encode()})
		}
	}()
	own.follow(nil, report)
	return own.err
}

// follow reports the progress until the fetch ends or stop is closed.
func (f *fetch) follow(stop <-chan struct{}, report func(Progress)) {
	for running := true; running; {
		select {
		case <-stop:
			return
		case <-f.done:
			running = false
		case <-time.After(time.Second):
		}
		report(Progress{f.received.Load(), f.total.Load()})
	}
}

func (f *fetch) run(ctx context.Context, store *transfer.Store, image string, from peer) error {
	body, err := from.get(ctx, offerPath, 0)
	if err != nil {
		return err
	}
	var offer transfer.Offer
	err = json.NewDecoder(io.LimitReader(body, transfer.MaxOffer)).Decode(&offer)
	body.Close()
	if err != nil {
		return fmt.Errorf("cannot read the offer: %w", err)
	}
	load := func(layers []transfer.Blob) error {
		for _, b := range layers {
			f.total.Add(b.Size)
		}
		return store.Import(ctx, image, offer, layers, func(b transfer.Blob) (io.ReadCloser, error) {
			return from.download(ctx, layerPath+b.Digest.String(), &f.received), nil
		})
	}
	missing, err := store.Missing(ctx, image, offer)
	if err != nil {
		return err
	}
	if err = load(missing); errors.Is(err, transfer.ErrIncomplete) {
		return load(offer.Layers)
	}
	return err
}
