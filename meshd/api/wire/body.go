package wire

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Limits of requests that meshd handles itself. The engine has its own limits for the others.
const (
	MaxBody     = 4 << 20 // in bytes
	BodyTimeout = time.Minute
	// maxElements is the maximum number of elements of all lists, and of members of all objects. A service with the maximum
	// number of ports has 100,000. A million empty mounts would need half a gigabyte.
	maxElements = 256 << 10
)

// ReadBody reads the whole body of a request, which is JSON. It fails if the body is larger than
// MaxBody, has more than maxElements, or does not arrive within BodyTimeout.
func ReadBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	// The response writers of tests have no deadlines. The server resets the deadline before the next request.
	conn := http.NewResponseController(w)
	_ = conn.SetReadDeadline(time.Now().Add(BodyTimeout))
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, MaxBody))
	var netErr net.Error
	if errors.As(err, &netErr) && netErr.Timeout() {
		return nil, fault.New(http.StatusRequestTimeout, "the request's body did not arrive within %v", BodyTimeout)
	}
	_ = conn.SetReadDeadline(time.Time{}) // the server goes on reading to notice that the client disconnects
	if err == nil && rpc.ExceedsElements(body, maxElements) {
		return nil, fault.Invalid("the lists and objects of the request have more than %d elements", maxElements)
	}
	return body, err
}

// DecodeBody reads the whole body of a request and decodes it from JSON into v.
func DecodeBody(w http.ResponseWriter, r *http.Request, v any) error {
	body, err := ReadBody(w, r)
	if err != nil {
		return err
	}
	if len(body) == 0 {
		return fault.Invalid("invalid JSON: got EOF while reading request body")
	}
	if err := json.Unmarshal(body, v); err != nil {
		return fault.Invalid("invalid JSON: %v", err)
	}
	WarnOfUnknown(w, body, v)
	return nil
}

// PeekBody reads the body of a request that may be for the engine, and leaves it in the request as it came, also if it has broken off.
// It returns an error only if the body exceeds a limit of ReadBody.
func PeekBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	body, err := ReadBody(w, r)
	if err != nil && fault.Of(err).Status != http.StatusInternalServerError {
		return nil, err
	}
	r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(body), ending{cmp.Or(err, io.EOF)}))
	return body, nil
}

// ending is a reader that only returns an error.
type ending struct{ err error }

func (e ending) Read([]byte) (int, error) { return 0, e.err }

// DecodeLikeEngine decodes the first JSON value of a body, and ignores the rest, as some engines do. If v has only fields of the engine's
// request and the result is false, the engine refuses the request too. So it can be handed on without passing a guard.
func DecodeLikeEngine(body []byte, v any) bool {
	return json.NewDecoder(bytes.NewReader(body)).Decode(v) == nil
}

// WithBody replaces the body of r and returns r.
func WithBody(r *http.Request, body []byte) *http.Request {
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return r
}
