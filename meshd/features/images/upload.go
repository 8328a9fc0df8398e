package images

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/images/imagesapi"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/store"
)

// stallTimeout ends the upload of a client that sends nothing, such as a closed laptop. A slow upload has no limit.
const stallTimeout = 5 * time.Minute

// Store is the receiving side of a transfer.Store.
type Store interface {
	Missing(ctx context.Context, ref string, offer transfer.Offer) ([]transfer.Blob, error)
	Import(ctx context.Context, ref string, offer transfer.Offer, send []transfer.Blob, open func(transfer.Blob) (io.ReadCloser, error)) error
}

// offer returns the layers that the engine lacks. It refuses a wrong architecture before they travel.
func (h handlers) offer(w http.ResponseWriter, r *http.Request, c member.Control) error {
	ref, err := checkedName(r, c)
	if err != nil {
		return err
	}
	u, _, err := readUpload(w, r)
	if err != nil {
		return err
	}
	missing, err := h.store.Missing(r.Context(), ref, u.Offer)
	if err != nil {
		return err
	}
	var platform swarm.Platform
	if err := json.Unmarshal(u.Offer.Documents[len(u.Offer.Documents)-1], &platform); err != nil {
		return fault.Invalid("invalid configuration of the image: %v", err)
	}
	err = lookup.View(c.Store(), func(v *store.View) error {
		return pinning.CheckPlatform(v, sources.Parse(ref), &store.Image{Platform: platform})
	})
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, missing)
	return nil
}

// upload loads an image into the engine, under its alias.
func (h handlers) upload(w http.ResponseWriter, r *http.Request, c member.Control) error {
	ref, err := checkedName(r, c)
	if err != nil {
		return err
	}
	u, layers, err := readUpload(w, r)
	if err != nil {
		return err
	}
	err = h.store.Import(r.Context(), ref, u.Offer, u.Layers, func(b transfer.Blob) (io.ReadCloser, error) {
		return io.NopCloser(io.LimitReader(layers, b.Size)), nil
	})
	if err != nil && !errors.Is(err, transfer.ErrIncomplete) {
		return err
	}
	wire.Reply(w, http.StatusOK, imagesapi.Uploaded{Incomplete: err != nil})
	return nil
}

// readUpload decodes the beginning of a body, and returns the rest.
func readUpload(w http.ResponseWriter, r *http.Request) (u imagesapi.Upload, rest io.Reader, _ error) {
	body := deadlineReader{r.Body, http.NewResponseController(w)}
	head := json.NewDecoder(io.LimitReader(body, transfer.MaxOffer))
	if err := head.Decode(&u); err != nil {
		return u, nil, fault.Invalid("invalid JSON: %v", err)
	}
	if len(u.Offer.Documents) == 0 {
		return u, nil, fault.Invalid("the offer describes no image")
	}
	return u, io.MultiReader(head.Buffered(), body), nil
}

// deadlineReader gives each read of a request's body stallTimeout.
type deadlineReader struct {
	body io.Reader
	conn *http.ResponseController
}

func (p deadlineReader) Read(data []byte) (int, error) {
	p.conn.SetReadDeadline(time.Now().Add(stallTimeout))
	defer p.conn.SetReadDeadline(time.Time{}) // the engine may need longer to unpack
	return p.body.Read(data)
}
