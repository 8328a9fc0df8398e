package throttle

import (
	"net/http"

	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/meshd/api/wire"
)

// maxCollections is the number of reports that a manager collects from its nodes at the same time. Further requests wait.
const maxCollections = 16

// Queue limits the reports that are being collected from many nodes.
type Queue struct{ slots *semaphore.Weighted }

// NewQueue returns an empty queue.
func NewQueue() Queue { return Queue{semaphore.NewWeighted(maxCollections)} }

// Reply waits for its turn, and responds with the report that ask collects.
func (q Queue) Reply(w http.ResponseWriter, r *http.Request, ask func() (any, error)) error {
	if q.slots.Acquire(r.Context(), 1) != nil {
		return nil // the client has disconnected
	}
	report, err := func() (any, error) {
		defer q.slots.Release(1) // before the response, which a client may read slowly
		return ask()
	}()
	if err == nil {
		wire.Reply(w, http.StatusOK, report)
	}
	return err
}
