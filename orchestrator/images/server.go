// Package images lets nodes fetch container images from each other over HTTP. A [Server] sends images, and a [Fetcher]
// receives them. Package sources finds a node that has the image, and package transfer verifies and loads the data.
package images

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/containerd/errdefs/pkg/errhttp"
	"github.com/opencontainers/go-digest"

	"github.com/meshd/meshd/orchestrator/images/transfer"
)

// Each request has the parameters "image" and "platform". The status 202 asks the caller to repeat it, because
// the engine is still exporting the image.
const (
	offerPath = "/images/offer"
	layerPath = "/images/layers/"
)

const (
	// exportPoll is how long a request waits for an export. It is short, so that callers can tell a busy node from a stuck one.
	exportPoll = 5 * time.Second
	// readerTimeout is how long a caller may read nothing.
	readerTimeout = 2 * time.Minute
)

// Server sends the images of this node to others.
type Server struct {
	http.Handler
	store   *transfer.Store
	permit  func(r *http.Request, image string) error
	exports exports
}

// NewServer returns a Server. permit returns an error unless the caller of a request may have an image.
func NewServer(store *transfer.Store, permit func(r *http.Request, image string) error) *Server {
	mux := http.NewServeMux()
	s := &Server{Handler: mux, store: store, permit: permit, exports: exports{store: store, open: map[exportKey]*export{}}}
	mux.Handle("GET "+offerPath, s.handler(serveOffer))
	mux.Handle("GET "+layerPath+"{digest}", s.handler(serveLayer))
	return s
}

// Close ends all exports.
func (s *Server) Close() { s.exports.close() }

type serveFunc func(http.ResponseWriter, *http.Request, *transfer.Export) error

func (s *Server) handler(serve serveFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := s.serve(w, r, serve); err != nil {
			http.Error(w, err.Error(), errhttp.ToHTTP(err))
		}
	}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request, serve serveFunc) error {
	image := r.URL.Query().Get("image")
	if err := s.permit(r, image); err != nil {
		return err
	}
	if r.URL.Path == offerPath { // an engine that hangs must not look like one that exports
		if _, err := s.store.Find(r.Context(), image); err != nil {
			return err
		}
	}
	e, err := s.exports.acquire(context.WithoutCancel(r.Context()), image, r.URL.Query().Get("platform"))
	if err != nil {
		return err
	}
	defer s.exports.release(e)
	select {
	case <-r.Context().Done():
		return r.Context().Err()
	case <-time.After(exportPoll):
		w.WriteHeader(http.StatusAccepted)
		return nil
	case <-e.ready:
	}
	if e.err != nil {
		return e.err
	}
	return serve(extending{w}, r, e.result)
}

func serveOffer(w http.ResponseWriter, _ *http.Request, e *transfer.Export) error {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(e.Offer) // the caller notices
	return nil
}

func serveLayer(w http.ResponseWriter, r *http.Request, e *transfer.Export) error {
	layer, err := e.Open(transfer.Blob{Digest: digest.Digest(r.PathValue("digest"))})
	if err != nil {
		return err
	}
	defer layer.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", time.Time{}, layer)
	return nil
}

// extending is a response that extends its deadline with each part.
type extending struct{ http.ResponseWriter }

func (e extending) Write(p []byte) (int, error) {
	http.NewResponseController(e.ResponseWriter).SetWriteDeadline(time.Now().Add(readerTimeout))
	return e.ResponseWriter.Write(p)
}
