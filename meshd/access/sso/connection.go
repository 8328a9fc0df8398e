package sso

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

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

	mu    sync.Mutex // held during a GET request
	cache map[string]document
}

type document struct {
	body []byte
	err  error
	time time.Time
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

// send also returns the body if the status is an error.
func (c *connection) send(r *http.Request) ([]byte, error) {
	if !secure(r.URL.String()) || r.URL.Scheme != "https" && !strings.HasPrefix(c.issuer, "http:") {
		return nil, fmt.Errorf("%q does not use TLS", r.URL.Redacted())
	}
	// A client that disconnects must not leave a failure in the cache.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), requestTimeout)
	defer cancel()
	res, err := c.transport.RoundTrip(r.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxResponse))
	if res.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d", res.StatusCode)
	}
	return body, err
}

// RoundTrip serves the GET requests of go-oidc. By itself, that would fetch the keys for each bad signature, and keep a revoked key until then.
func (c *connection) RoundTrip(r *http.Request) (*http.Response, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.cache, func(_ string, d document) bool { return time.Since(d.time) > cacheTime })
	d, found := c.cache[r.URL.String()]
	if !found {
		d.body, d.err = c.send(r)
		d.time = time.Now()
		c.cache[r.URL.String()] = d
	}
	if d.err != nil {
		return nil, d.err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(d.body))}, nil
}
