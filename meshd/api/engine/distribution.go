package engine

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// lookupMemory is how long a failed lookup is remembered. It covers the following requests of the same command.
const lookupMemory = 10 * time.Second

// FailedLookup describes a request for the digest of an image that has failed.
type FailedLookup struct {
	Reason string
	// Rejected says that the registry works, but does not have the image or wants other credentials.
	Rejected bool

	unreachable bool
	at          time.Time
}

// Answer is the result of a lookup.
type Answer struct {
	// Failed is nil for a success.
	Failed *FailedLookup
	Body   []byte

	status int
	header http.Header
	err    error
}

// Write sends the engine's response to the client, or returns why there is none.
func (a Answer) Write(w http.ResponseWriter) error {
	if a.err != nil {
		return a.err
	}
	return WriteResponse(w, a.status, a.header, a.Body)
}

// Lookup passes a client's request for the digest of an image to its registry, through the engine.
func (e *Engine) Lookup(r *http.Request) (a Answer) {
	ref, began := r.PathValue("id"), time.Now()
	defer func() { e.recordLookup(ref, a.Failed, began) }()
	// Without internet access, a stack would wait for the engine's timeout once for each service.
	if reason := e.justUnreachable(registries.Of(ref)); reason != "" && e.Image(r.Context(), ref, &struct{}{}) == nil && !e.mirrored(r.Context()) {
		return Answer{Failed: &FailedLookup{Reason: reason}, err: fault.New(http.StatusServiceUnavailable, "%s", reason)}
	}
	ctx, cancel := context.WithTimeoutCause(r.Context(), registries.ResponseTimeout,
		fault.New(http.StatusServiceUnavailable, "the registry has not responded within %v", registries.ResponseTimeout))
	defer cancel()
	status, header, body, err := e.Fetch(r.WithContext(ctx))
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
		return Answer{Failed: &FailedLookup{Reason: err.Error()}, err: err}
	}
	return Answer{Failed: lookupFailure(status, body, time.Since(began)), Body: body, status: status, header: header}
}

// lookupFailure returns the failure in a response of the engine, or nil.
func lookupFailure(status int, body []byte, took time.Duration) *FailedLookup {
	if status == http.StatusOK {
		return nil
	}
	var response struct{ Message string }
	_ = json.Unmarshal(body, &response) // the status replaces a missing message
	reason := protocol.Printable(protocol.Truncate(cmp.Or(response.Message, http.StatusText(status)), protocol.MaxStatusText))
	return &FailedLookup{
		Reason: reason, unreachable: registries.Unreachable(reason, took),
		Rejected: status == http.StatusUnauthorized || status == http.StatusForbidden || registries.Denied(reason) || registries.Missing(reason),
	}
}

// lookups has the recent failures.
type lookups struct {
	byImage, byRegistry map[string]*FailedLookup // the latter only if it is unreachable
}

// recordLookup stores the result of a lookup. failed is nil for a success.
func (e *Engine) recordLookup(ref string, failed *FailedLookup, began time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, f := range e.lookups.byImage { // a client may look up all images of a stack first, so the time of a lookup does not count
		if age := max(began.Sub(f.at), 0); age < lookupMemory {
			f.at = time.Now().Add(-age)
		}
	}
	expired := func(_ string, f *FailedLookup) bool {
		return time.Since(f.at) > lookupMemory+registries.ResponseTimeout
	}
	maps.DeleteFunc(e.lookups.byImage, expired)
	maps.DeleteFunc(e.lookups.byRegistry, expired)
	if failed == nil {
		delete(e.lookups.byImage, ref)
		delete(e.lookups.byRegistry, registries.Of(ref))
		return
	}
	failed.at, e.lookups.byImage[ref] = time.Now(), failed
	if failed.unreachable {
		e.lookups.byRegistry[registries.Of(ref)] = failed
	}
	for _, m := range []map[string]*FailedLookup{e.lookups.byImage, e.lookups.byRegistry} {
		limits.EvictOldest(m, limits.Lookups, func(f *FailedLookup) time.Time { return f.at })
	}
}

// ForgetLookup forgets a failure, because the client has got a digest from elsewhere.
func (e *Engine) ForgetLookup(ref string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.lookups.byImage, ref)
}

func (f *FailedLookup) recent() bool { return f != nil && time.Since(f.at) < lookupMemory }

// FailedLookup returns the last lookup of an image if it has just failed, and otherwise nil.
func (e *Engine) FailedLookup(ref string) *FailedLookup {
	e.mu.Lock()
	defer e.mu.Unlock()
	if f := e.lookups.byImage[ref]; f.recent() {
		return f
	}
	return nil
}

// justUnreachable returns the error if the engine has just failed to connect to a registry, and otherwise "".
func (e *Engine) justUnreachable(registry string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if f := e.lookups.byRegistry[registry]; f.recent() {
		return f.Reason
	}
	return ""
}

// mirrored reports whether the engine may have a mirror, which can serve some images of an unreachable registry.
func (e *Engine) mirrored(ctx context.Context) bool {
	var info struct{ RegistryConfig struct{ Mirrors []string } }
	return e.getRecent(ctx, "/info", &info) != nil || len(info.RegistryConfig.Mirrors) > 0
}

// Image decodes the description of the image with a name or a digest into v.
func (e *Engine) Image(ctx context.Context, ref string, v any) error {
	segments := strings.Split(ref, "/")
	for i := range segments {
		segments[i] = url.PathEscape(segments[i])
	}
	return e.getRecent(ctx, "/images/"+strings.Join(segments, "/")+"/json", v)
}
