package archive

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
)

const (
	// StreamsPath is where managers serve Streams over bulk.
	StreamsPath = "/mesh/archives/"
	// stripHeader has the number of leading folders that an import removes from each path.
	stripHeader = "Strip-Components"
)

// Streams connects the clients of a manager with nodes. The zero value is ready to use.
type Streams struct {
	offers sync.Map // of http.HandlerFunc, by the node's ID and the path
}

// ServeHTTP implements http.Handler.
func (s *Streams) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if serve, ok := s.offers.LoadAndDelete(bulk.Caller(r) + r.URL.Path); ok {
		serve.(http.HandlerFunc)(w, r)
		return
	}
	http.NotFound(w, r)
}

// offer lets a node call serve once. The result withdraws the offer, or cuts the node off and waits for serve.
func (s *Streams) offer(node, id string, serve http.HandlerFunc) (withdraw func()) {
	key, done := node+StreamsPath+id, make(chan struct{})
	withdrawn, cancel := context.WithCancel(context.Background())
	s.offers.Store(key, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer close(done)
		w.Header().Set("Connection", "close") // so that the deadlines hit no later request
		defer context.AfterFunc(withdrawn, func() {
			conn := http.NewResponseController(w)
			conn.SetReadDeadline(time.Now())
			conn.SetWriteDeadline(time.Now())
		})()
		serve(w, r)
	}))
	return func() {
		cancel()
		if _, unused := s.offers.LoadAndDelete(key); !unused {
			<-done
		}
	}
}

// Upload offers an archive to the node that an import goes to, until withdraw is called. That waits for a Read in progress.
func (s *Streams) Upload(node, opID string, from io.Reader, strip int) (withdraw func()) {
	return s.offer(node, opID, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(stripHeader, strconv.Itoa(strip))
		if _, err := io.Copy(w, from); err != nil {
			panic(http.ErrAbortHandler)
		}
	})
}

// Source names a volume to export. Node has it, and Manager is the ID of the caller.
type Source struct {
	Manager, Node, Volume string
	Mark                  protocol.VolumeID
	// MaxPause limits how long writers are paused to get the files of one moment. If it is zero, the files are read while they change.
	MaxPause time.Duration
}

// Export writes a volume as a tar file. After an error, the file lacks its end.
func (s *Streams) Export(ctx context.Context, c disk.Client, from Source, to io.Writer) (Exported, error) {
	id, received := rand.Text(), errors.New("the node has sent no archive")
	withdraw := s.offer(from.Node, id, func(_ http.ResponseWriter, r *http.Request) {
		if _, received = io.Copy(to, r.Body); received != nil {
			panic(http.ErrAbortHandler)
		}
	})
	out, err := exportOrder.Give(ctx, c, from.Node, request{from.Manager, id, from.Volume, from.Mark, from.MaxPause}, nil)
	withdraw()
	if err := cmp.Or(err, received); err != nil {
		return out, err
	}
	return out, writeEnd(to)
}
