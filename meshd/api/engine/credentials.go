package engine

import (
	"context"
	"net/http"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
)

// LookupRenewing is Lookup. If the registry rejects the client, it tries again with the credentials that renew returns, if any.
func (e *Engine) LookupRenewing(r *http.Request, renew func(ctx context.Context, image string) (string, error)) Answer {
	answer, ref := e.Lookup(r), r.PathValue("id")
	if answer.Failed == nil || !answer.Failed.Rejected {
		return answer
	}
	auth, err := renew(r.Context(), ref)
	if err != nil { // like an outage of the registry, so that services keep their digests
		answer = Answer{Failed: &FailedLookup{Reason: err.Error()}, err: fault.New(http.StatusServiceUnavailable, "%v", err)}
		e.recordLookup(ref, answer.Failed, time.Now())
	}
	if auth == "" {
		return answer
	}
	r = r.Clone(r.Context())
	r.Header.Set("X-Registry-Auth", auth)
	return e.Lookup(r)
}
