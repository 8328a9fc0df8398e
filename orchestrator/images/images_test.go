package images

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
	"github.com/opencontainers/go-digest"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/protocol"
)

var (
	testLayer  = strings.Repeat("0123456", 100_000)
	testConfig = fmt.Sprintf(`{"rootfs": {"diff_ids": [%q]}}`, digest.FromString(testLayer))
	testImage  = "app@" + digest.FromString(testConfig).String()
)

// fakeEngine has the test image or nothing. The tests of package runner use real engines.
type fakeEngine struct {
	transfer.Engine
	has   atomic.Bool
	saves atomic.Int32
	// delay comes before each save and load.
	delay time.Duration
}

func (*fakeEngine) Info(context.Context, client.InfoOptions) (res client.SystemInfoResult, _ error) {
	return res, nil
}

func (*fakeEngine) ImageList(context.Context, client.ImageListOptions) (res client.ImageListResult, _ error) {
	return res, nil
}

func (e *fakeEngine) ImageInspect(context.Context, string, ...client.ImageInspectOption) (res client.ImageInspectResult, _ error) {
	if !e.has.Load() {
		return res, errdefs.ErrNotFound
	}
	res.ID = digest.FromString(testConfig).String()
	return res, nil
}

func (e *fakeEngine) ImageSave(ctx context.Context, _ []string, _ ...client.ImageSaveOption) (client.ImageSaveResult, error) {
	e.saves.Add(1)
	tick.Sleep(ctx, e.delay)
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, data := range []string{testConfig, testLayer, "no layer"} {
		w.WriteHeader(&tar.Header{Name: "file", Size: int64(len(data))})
		io.WriteString(w, data)
	}
	return io.NopCloser(&b), w.Close()
}

func (e *fakeEngine) ImageLoad(ctx context.Context, r io.Reader, _ ...client.ImageLoadOption) (client.ImageLoadResult, error) {
	tick.Sleep(ctx, e.delay)
	data, err := io.ReadAll(r)
	e.has.Store(bytes.Contains(data, []byte("manifest.json")))
	return http.NoBody, err
}

// pair is two nodes and the link between them.
type pair struct {
	sender, receiver fakeEngine
	server           *Server
	fetcher          Fetcher
	denied, full     error
	// The link takes pace for each KiB of a layer, and breaks after breakAfter bytes unless that is zero. A silent one carries nothing.
	pace             time.Duration
	breakAfter, sent int
	silent           bool
}

func newPair(t *testing.T) *pair {
	p := &pair{}
	p.sender.has.Store(true)
	from := transfer.New(transfer.Config{Engine: func() transfer.Engine { return &p.sender }, Dir: t.TempDir()})
	p.server = NewServer(from, func(*http.Request, string) error { return p.denied })
	t.Cleanup(p.server.Close)
	p.fetcher.Transport, p.fetcher.Logger = p, slog.New(slog.DiscardHandler)
	p.fetcher.Store = transfer.New(transfer.Config{Engine: func() transfer.Engine { return &p.receiver }, Room: func(string, int64) error { return p.full }})
	return p
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

func (p *pair) RoundTrip(r *http.Request) (*http.Response, error) {
	if p.silent {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	p.server.ServeHTTP(w, r)
	res, before := w.Result(), p.sent
	if r.URL.Path != offerPath {
		res.Body = io.NopCloser(readFunc(func(b []byte) (int, error) {
			if !tick.Sleep(r.Context(), p.pace) || p.breakAfter > 0 && p.sent-before >= p.breakAfter {
				return 0, io.ErrUnexpectedEOF
			}
			n, err := w.Body.Read(b[:min(len(b), 1024)])
			p.sent += n
			return n, err
		}))
	}
	return res, nil
}

func (p *pair) fetch(t *testing.T) error {
	return p.fetcher.Fetch(t.Context(), testImage, protocol.ImageSource{NodeID: "node"}, func(Progress) {})
}

func TestFetch(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*pair)
		want  string
	}{
		"slow link":          {func(p *pair) { p.pace = 500 * time.Millisecond }, "<nil>"},
		"slow export":        {func(p *pair) { p.sender.delay = 10 * time.Minute }, "<nil>"},
		"slow load":          {func(p *pair) { p.receiver.delay = 10 * time.Minute }, "<nil>"},
		"link breaks often":  {func(p *pair) { p.breakAfter = 50_000 }, "<nil>"},
		"link always breaks": {func(p *pair) { p.breakAfter = 1 }, "unexpected EOF"},
		"trickle":            {func(p *pair) { p.pace = 7 * time.Second }, "no progress"},
		"silence":            {func(p *pair) { p.silent = true }, "no progress"},
		"endless export":     {func(p *pair) { p.sender.delay = time.Hour }, "has not exported"},
		"no image":           {func(p *pair) { p.sender.has.Store(false) }, "No such image"},
		"denied":             {func(p *pair) { p.denied = fmt.Errorf("not \x1b[2Jyours") }, `not \x1b[2Jyours`},
		"full disk":          {func(p *pair) { p.full = fmt.Errorf("no room") }, "no room"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPair(t)
				c.fault(p)
				err := p.fetch(t)
				if !strings.Contains(fmt.Sprint(err), c.want) || p.receiver.has.Load() != (err == nil) {
					t.Errorf("got %v, want %s; loaded: %v", err, c.want, p.receiver.has.Load())
				}
				if err == nil && p.sent != len(testLayer) {
					t.Errorf("%d bytes have travelled, want %d", p.sent, len(testLayer))
				}
			})
		})
	}
}

func TestImageTravelsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		p.pace = time.Millisecond
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				if err := p.fetch(t); err != nil {
					t.Error(err)
				}
			})
		}
		if wg.Wait(); p.sent != len(testLayer) {
			t.Errorf("%d bytes have travelled, want %d", p.sent, len(testLayer))
		}
	})
}

func TestNoExportWithoutManifest(t *testing.T) {
	p := newPair(t)
	_, err := p.server.store.Export(t.Context(), "app@"+digest.FromString("manifest").String(), "linux/amd64")
	if !errdefs.IsNotFound(err) || p.sender.saves.Load() > 0 {
		t.Errorf("got %v after %d exports, want a refusal before the first", err, p.sender.saves.Load())
	}
}

func TestServerLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		expect := func(content, architecture string, status int, saves int32) {
			t.Helper()
			w := httptest.NewRecorder()
			target := fmt.Sprintf("%s%s?image=%s&platform=linux/%s", layerPath, digest.FromString(content), testImage, architecture)
			p.server.ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
			if got := p.sender.saves.Load(); w.Code != status || got != saves {
				t.Errorf("status %d after %d exports, want %d after %d", w.Code, got, status, saves)
			}
		}
		for i := range int32(maxPlatforms) {
			expect(testLayer, fmt.Sprint("cpu", i), http.StatusOK, i+1)
		}
		expect("no layer", "cpu0", http.StatusNotFound, maxPlatforms)
		expect(testLayer, "arm64", http.StatusServiceUnavailable, maxPlatforms)
		time.Sleep(exportIdle + time.Second)
		expect(testLayer, "arm64", http.StatusOK, maxPlatforms+1)
		p.denied = errdefs.ErrPermissionDenied
		expect(testLayer, "arm64", http.StatusForbidden, maxPlatforms+1)
	})
}
