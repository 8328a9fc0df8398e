package filestore

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"
)

const (
	// dialTimeout limits the time to connect to an object store.
	dialTimeout = 30 * time.Second
	// maxPage limits the size of one page of a listing in bytes. It has at most 1,000 keys.
	maxPage = 16 << 20
)

// transport sends the requests of the S3 client to exactly the endpoint of a bucket, and signs them for it. The client itself
// refuses endpoints with a path, and replaces Amazon's hosts from a table that lacks new regions.
type transport struct {
	bucket
	// upload is the body of each request, or nil. The client rewinds its own reader for a retry while the last attempt may still read it.
	upload []byte
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	to, err := url.Parse(t.Endpoint)
	if err != nil {
		return nil, err
	}
	to.Path = strings.TrimSuffix(to.Path, "/") + r.URL.Path
	to.RawPath, to.RawQuery = s3utils.EncodePath(to.Path), r.URL.RawQuery
	r = r.Clone(r.Context())
	if len(t.upload) > 0 {
		r.Body = io.NopCloser(bytes.NewReader(t.upload))
	}
	// Proxies drop a default port from the header, which would break the signature.
	r.URL, r.Host = to, strings.TrimSuffix(to.Host, map[string]string{"http": ":80", "https": ":443"}[to.Scheme])
	next := http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: t.dial, DisableKeepAlives: true, DisableCompression: true}
	resp, err := next.RoundTrip(signer.SignV4(*r, t.AccessKey, t.SecretKey, t.SessionToken, t.Region))
	if err == nil && to.Query().Has("list-type") {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxPage)
	}
	return resp, err
}

func (t transport) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return progressConn{conn, t.stallTimeout}, nil
}

// progressConn is a connection that fails if neither direction makes progress within the timeout.
type progressConn struct {
	net.Conn
	timeout time.Duration
}

func (c progressConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout))
	return c.Conn.Read(p)
}

func (c progressConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout))
	return c.Conn.Write(p)
}
