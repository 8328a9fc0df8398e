package engine

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/meshd/meshd/meshd/api/wire"
)

// meshd offers the versions of the API that the engine has. In front of an older engine, it translates requests up to wire.Translated.

// traits is what meshd last knew of the engine. Requests for the swarm use it, because they must not wait for the engine.
type traits struct {
	// high and low are zero until the engine has responded.
	high, low wire.Version
	// current is unset when a response has shown that the engine was replaced.
	current bool
	// experimental and builder are the values of its headers.
	experimental, builder string
}

// Versions returns the highest and the lowest version of the API that the engine supports.
func (e *Engine) Versions(ctx context.Context) (high, low wire.Version, err error) {
	if t := e.lastKnown(); t.current {
		return t.high, t.low, nil
	}
	return e.AskVersions(ctx)
}

// AskVersions is like Versions, but always asks the engine. No response shows that it was restarted with a lower DOCKER_MIN_API_VERSION.
func (e *Engine) AskVersions(ctx context.Context) (high, low wire.Version, err error) {
	var v struct{ APIVersion, MinAPIVersion string }
	if err := e.Get(ctx, "/version", &v); err != nil {
		return high, low, err
	}
	high, ok := wire.ParseVersion(v.APIVersion)
	if !ok {
		return high, low, fmt.Errorf("api: invalid API version %q of the engine", v.APIVersion)
	}
	low, ok = wire.ParseVersion(v.MinAPIVersion)
	if !ok {
		low = wire.Oldest
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.traits.high, e.traits.low, e.traits.current = high, low, true
	return high, low, nil
}

func (e *Engine) lastKnown() traits {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.traits
}

// Offered returns the highest and the lowest version that clients can use. It sends no request to the engine.
func (e *Engine) Offered() (high, low wire.Version) {
	t := e.lastKnown()
	if t.low.Less(wire.Oldest) {
		return offered(t.high), wire.Oldest
	}
	return offered(t.high), t.low
}

func offered(engine wire.Version) wire.Version {
	if engine.Less(wire.Translated) {
		return wire.Translated
	}
	return engine
}

// VersionPrefix returns the prefix for the path of a request to the engine, such as /v1.41. It is the client's
// version, or the nearest one that the engine supports. It is "" if the client's request has no version.
func (e *Engine) VersionPrefix(ctx context.Context) string {
	v, ok := wire.RequestVersion(ctx)
	if !ok {
		return ""
	}
	high, low, err := e.Versions(ctx)
	switch {
	case err != nil: // the request will fail with the same error
	case high.Less(v):
		v = high
	case v.Less(low):
		v = low
	}
	return "/v" + v.String()
}

// SetHeaders sets the headers that describe the engine, for responses that meshd writes itself.
func (e *Engine) SetHeaders(h http.Header) {
	t := e.lastKnown()
	h.Set("Api-Version", offered(t.high).String())
	h.Set("Docker-Experimental", cmp.Or(t.experimental, "false"))
	h.Set("Ostype", "linux")
}

// dropOwnHeaders undoes SetHeaders.
func dropOwnHeaders(h http.Header) {
	for _, name := range []string{"Api-Version", "Docker-Experimental", "Ostype"} {
		h.Del(name)
	}
}

// noteHeaders learns from the headers of the engine's response, and changes those that describe meshd instead.
func (e *Engine) noteHeaders(h http.Header) {
	h.Del("Server")
	h.Del("Swarm")
	v, ok := wire.ParseVersion(h.Get("Api-Version"))
	if !ok {
		return
	}
	h.Set("Api-Version", offered(v).String())
	e.mu.Lock()
	defer e.mu.Unlock()
	e.traits.current = e.traits.current && v == e.traits.high
	e.traits.high = v
	e.traits.experimental = cmp.Or(h.Get("Docker-Experimental"), e.traits.experimental)
}

// Ping brings SetHeaders up to date. It returns the version of the builder that the engine recommends to clients, or "".
func (e *Engine) Ping(ctx context.Context) (builder string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, "http://docker/_ping", nil)
	if err != nil {
		return ""
	}
	res, err := e.transport.RoundTrip(req)
	if err != nil {
		return e.lastKnown().builder
	}
	_ = res.Body.Close()
	e.noteHeaders(res.Header)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.traits.builder = res.Header.Get("Builder-Version")
	return e.traits.builder
}
