package images

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// Fetcher gets images from other nodes.
type Fetcher struct {
	Store *transfer.Store
	// Transport takes URLs whose host is the ID of a node.
	Transport http.RoundTripper
	Logger    *slog.Logger

	// running has each *fetch by its alias, and by the digest of its lowest missing layer.
	running sync.Map
}

// Progress counts the bytes of the layers that the engine lacked. Total is zero until they are known.
type Progress struct{ Received, Total int64 }

type fetch struct {
	*Fetcher
	image string
	from  peer
	// keys are those of this fetch in running. They are deleted before done is closed.
	keys []string
	done chan struct{}
	// awaited is the fetch that goes first, or nil.
	awaited         atomic.Pointer[fetch]
	received, total atomic.Int64
}

// Fetch loads a pinned image from a node into the engine. It calls report once a second and at the end, and fails if the node stalls.
// Calls for the same image or the same missing base take turns, so that it travels once.
func (f *Fetcher) Fetch(ctx context.Context, image string, from protocol.ImageSource, report func(Progress)) (err error) {
	own := &fetch{Fetcher: f, image: image, from: peer{f.Transport, from.NodeID, image, transfer.Platform()}, done: make(chan struct{})}
	go func() {
		defer close(own.done)
		err = own.run(ctx, f.Logger.With("image", image, "from", from.Hostname))
		for _, key := range own.keys {
			f.running.Delete(key)
		}
	}()
	for running := true; running; report(own.progress()) {
		select {
		case <-own.done:
			running = false
		case <-time.After(time.Second):
		}
	}
	return err
}

func (f *fetch) progress() Progress {
	if other := f.awaited.Load(); other != nil {
		return other.progress()
	}
	return Progress{f.received.Load(), f.total.Load()}
}

// claim takes a key. If another fetch has it, claim waits for the end of that one or of ctx, and returns false.
func (f *fetch) claim(ctx context.Context, key string) bool {
	other, taken := f.running.LoadOrStore(key, f)
	if !taken {
		f.keys = append(f.keys, key)
		return true
	}
	f.awaited.Store(other.(*fetch))
	defer f.awaited.Store(nil)
	select {
	case <-ctx.Done():
	case <-other.(*fetch).done:
	}
	return false
}

func (f *fetch) run(ctx context.Context, log *slog.Logger) error {
	alias, err := transfer.Alias(f.image)
	for err == nil && !f.claim(ctx, alias) {
		err = ctx.Err()
	}
	if err == nil {
		_, err = f.Store.Find(ctx, f.image)
	}
	if !errdefs.IsNotFound(err) {
		return err
	}
	began := time.Now()
	if err = f.loadMissing(ctx); err == nil {
		log.Info("image fetched", "bytes", f.received.Load(), "took", time.Since(began).Round(time.Millisecond))
	} else if ctx.Err() == nil {
		log.Warn("cannot fetch image", "error", protocol.Truncate(err.Error(), protocol.MaxStatusText))
	}
	return err
}

func (f *fetch) loadMissing(ctx context.Context) error {
	// The plain platform comes first, because all receivers share its export.
	offer, err := f.offer(ctx)
	if best := transfer.BestPlatform(); errors.As(err, new(missingError)) && best != f.from.platform {
		f.from.platform = best
		offer, err = f.offer(ctx)
	}
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		missing, err := f.Store.Missing(ctx, f.image, offer)
		if err != nil {
			return err
		}
		if len(missing) > 0 && !f.claim(ctx, missing[0].Digest.String()) {
			continue
		}
		if err = f.load(ctx, offer, missing); errors.Is(err, transfer.ErrIncomplete) {
			return f.load(ctx, offer, offer.Layers)
		}
		return err
	}
	return ctx.Err()
}

func (f *fetch) offer(ctx context.Context) (offer transfer.Offer, err error) {
	body, err := f.from.get(ctx, offerPath, 0)
	if err != nil {
		return offer, err
	}
	defer body.Close()
	if err := json.NewDecoder(io.LimitReader(body, transfer.MaxOffer)).Decode(&offer); err != nil {
		return offer, fmt.Errorf("cannot read the offer: %w", err)
	}
	return offer, nil
}

func (f *fetch) load(ctx context.Context, offer transfer.Offer, layers []transfer.Blob) error {
	for _, b := range layers {
		f.total.Add(b.Size)
	}
	return f.Store.Import(ctx, f.image, offer, layers, func(b transfer.Blob) (io.ReadCloser, error) {
		return f.from.download(ctx, layerPath+b.Digest.String(), &f.received), nil
	})
}
