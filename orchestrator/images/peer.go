package images

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

const (
	// A node has stalled if it sends less than minProgress bytes while this one waits for stallTimeout.
	stallTimeout = 30 * time.Second
	minProgress  = 32 << 10
	// exportTimeout limits the wait for a node whose engine exports the image.
	exportTimeout = 20 * time.Minute
	// resumeTimeout is how long a node tries to continue a layer, every resumeDelay. That outlasts a restart of the sender's meshd.
	resumeTimeout = 6 * time.Second
	resumeDelay   = time.Second
)

var (
	errStalled   = fmt.Errorf("the node has made no progress for %v", stallTimeout)
	errExporting = fmt.Errorf("the node has not exported the image within %v", exportTimeout)
)

// missingError says that a node lacks an image, or a part of it.
type missingError struct{ error }

// peer is a node that has an image. Nothing that it sends is trusted.
type peer struct {
	transport               http.RoundTripper
	nodeID, image, platform string
}

// get returns the content of a path from an offset on.
func (p peer) get(ctx context.Context, path string, offset int64) (io.ReadCloser, error) {
	for began := time.Now(); ; {
		body, err := p.try(ctx, path, offset)
		if !errors.Is(err, errExporting) || time.Since(began) > exportTimeout {
			return body, err
		}
		if !tick.Sleep(ctx, 100*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
}

func (p peer) try(ctx context.Context, path string, offset int64) (io.ReadCloser, error) {
	query := url.Values{"image": {p.image}, "platform": {p.platform}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.nodeID+path+"?"+query.Encode(), nil)
	if err != nil {
		return nil, err
	}
	want := http.StatusOK
	if offset > 0 {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		want = http.StatusPartialContent
	}
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	res, err := p.transport.RoundTrip(req.WithContext(ctx))
	timer.Stop()
	if err != nil {
		defer cancel(nil)
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	body := &watched{body: res.Body, timer: timer, cancel: cancel}
	if res.StatusCode == want {
		return body, nil
	}
	defer body.Close()
	if res.StatusCode == http.StatusAccepted {
		return nil, errExporting
	}
	text, _ := io.ReadAll(io.LimitReader(body, 300))
	err = fmt.Errorf("the node responds %q", bytes.TrimSpace(text))
	if res.StatusCode == http.StatusNotFound {
		err = missingError{err}
	}
	return nil, err
}

// watched is a body that fails if its sender stalls. The time between reads does not count, because this node's engine may be slow.
type watched struct {
	body   io.ReadCloser
	timer  *time.Timer // cancels the request
	cancel context.CancelCauseFunc
	// bytes and waited begin again after each minProgress.
	bytes  int
	waited time.Duration
}

func (w *watched) Read(p []byte) (int, error) {
	began := time.Now()
	w.timer.Reset(stallTimeout - w.waited)
	n, err := w.body.Read(p)
	if !w.timer.Stop() {
		return n, errStalled
	}
	w.waited += time.Since(began)
	if w.bytes += n; w.bytes >= minProgress {
		w.bytes, w.waited = 0, 0
	}
	return n, err
}

func (w *watched) Close() error {
	defer w.cancel(nil)
	return w.body.Close()
}

// download is like get, but continues where a connection has broken. It adds the bytes to received.
func (p peer) download(ctx context.Context, path string, received *atomic.Int64) io.ReadCloser {
	return &download{received: received, open: func(offset int64, again bool) (io.ReadCloser, error) {
		if again && !tick.Sleep(ctx, resumeDelay) {
			return nil, ctx.Err()
		}
		return p.get(ctx, path, offset)
	}}
}

type download struct {
	open     func(offset int64, again bool) (io.ReadCloser, error)
	received *atomic.Int64
	body     io.ReadCloser // nil without a connection
	offset   int64
	// failed is the time of the first failure near the offset failedAt, or zero.
	failed   time.Time
	failedAt int64
}

func (d *download) Read(p []byte) (int, error) {
	for {
		n, err := d.read(p)
		d.offset += int64(n)
		d.received.Add(int64(n))
		if err == nil || errors.Is(err, io.EOF) || errors.Is(err, errStalled) || errors.Is(err, errExporting) {
			return n, err
		}
		d.Close()
		if d.failed.IsZero() || d.offset-d.failedAt >= minProgress {
			d.failed, d.failedAt = time.Now(), d.offset
		}
		if time.Since(d.failed) >= resumeTimeout {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
	}
}

func (d *download) read(p []byte) (n int, err error) {
	if d.body == nil {
		if d.body, err = d.open(d.offset, !d.failed.IsZero()); err != nil {
			return 0, err
		}
	}
	return d.body.Read(p)
}

func (d *download) Close() (err error) {
	if d.body != nil {
		err = d.body.Close()
		d.body = nil
	}
	return err
}
