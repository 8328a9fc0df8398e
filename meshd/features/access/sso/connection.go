package sso

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/orchestrator/store"
)

// Anonymous clients cause the requests to issuers, so all of them have limits.
const (
	requestTimeout = 10 * time.Second
	maxResponse    = 1 << 20 // in bytes
	// cacheTime is how long a manager keeps an issuer's settings and keys, or the failure to get them.
	cacheTime = 5 * time.Second
	// These limit the requests for codes and tokens.
	postsPerSecond, postBurst = 10, 50
)

// connection reaches one issuer. It follows no redirects.
type connection struct {
	issuer    string
	transport *http.Transport
	posts     *rate.Limiter

	mu    sync.Mutex // held during a request for the cache
	cache map[string]document
}

type document struct {
	status      int
	contentType string
	body        []byte
	err         error
	time        time.Time
}

func newConnection(t *store.Trust) *connection {
	config := &tls.Config{}
	if t.CA != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(t.CA))
	}
	return &connection{
		issuer: t.Issuer, posts: rate.NewLimiter(postsPerSecond, postBurst), cache: map[string]document{},
		transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, TLSHandshakeTimeout: requestTimeout, DisableKeepAlives: true},
	}
}

// through returns a context with which go-oidc and oauth2 use a transport.
func through(ctx context.Context, t http.RoundTripper) context.Context {
	return oidc.ClientContext(ctx, &http.Client{Transport: t})
}

// send returns an error for a status only after a GET request. Other responses have the reason in their body.
func (c *connection) send(r *http.Request) document {
	if !secure(r.URL.String()) || r.URL.Scheme != "https" && !strings.HasPrefix(c.issuer, "http:") {
		return document{err: fmt.Errorf("%q does not use TLS", r.URL.Redacted())}
	}
	// A client that disconnects must not leave a failure in the cache.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), requestTimeout)
	defer cancel()
	r = r.Clone(ctx)
	if r.Method == http.MethodPost {
		r.Header.Set("Accept", "application/json")
	}
	res, err := c.transport.RoundTrip(r)
	if err != nil {
		return document{err: err}
	}
	defer res.Body.Close()
	d := document{status: res.StatusCode}
	d.body, d.err = io.ReadAll(io.LimitReader(res.Body, maxResponse))
	if r.Method == http.MethodGet { // oauth2 would take JSON in text/plain for a form
		if d.contentType = res.Header.Get("Content-Type"); d.status != http.StatusOK {
			d.err = fmt.Errorf("status %d", d.status)
		}
	}
	return d
}

// cached returns settings or keys. By itself, go-oidc would fetch the keys for each bad signature, and keep a revoked key until then.
func (c *connection) cached(r *http.Request) document {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.cache, func(_ string, d document) bool { return time.Since(d.time) > cacheTime })
	d, found := c.cache[r.URL.String()]
	if !found {
		d = c.send(r)
		d.time = time.Now()
		c.cache[r.URL.String()] = d
	}
	return d
}

// RoundTrip serves the requests of go-oidc and oauth2.
func (c *connection) RoundTrip(r *http.Request) (*http.Response, error) {
	var d document
	switch {
	case r.Method == http.MethodPost && !c.posts.Allow():
		d.err = errors.New("too many logins; try again in a moment")
	case r.Method == http.MethodPost, r.Header.Get("Authorization") != "": // the response is about one person
		d = c.send(r)
	default:
		d = c.cached(r)
	}
	if d.err != nil {
		return nil, d.err
	}
	header := http.Header{"Content-Type": {d.contentType}}
	return &http.Response{StatusCode: d.status, Header: header, Body: io.NopCloser(bytes.NewReader(d.body))}, nil
}
