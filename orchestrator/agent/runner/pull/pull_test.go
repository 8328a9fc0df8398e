package pull

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestSharePulls(t *testing.T) {
	p := &pulls{running: map[string]*sharedPull{}}
	var runs atomic.Int32
	begun, finish := make(chan struct{}), make(chan struct{})
	fn := func(context.Context, *pullProgress) error {
		if runs.Add(1) == 1 {
			close(begun)
		}
		<-finish
		return errors.New("sorry")
	}
	var wg sync.WaitGroup
	join := func() {
		wg.Go(func() {
			if err := p.do(t.Context(), "k", func(string) {}, fn); err == nil || err.Error() != "sorry" {
				t.Errorf("got %v", err)
			}
		})
	}
	join()
	<-begun
	for range 5 {
		join()
	}
	waitFor(t, p, "k", 6)
	close(finish)
	wg.Wait()
	if runs.Load() != 1 || len(p.running) != 0 {
		t.Errorf("%d runs, %d left", runs.Load(), len(p.running))
	}
}

func TestCancelPullWithLastWaiter(t *testing.T) {
	p := &pulls{running: map[string]*sharedPull{}}
	ended := make(chan struct{})
	fn := func(ctx context.Context, _ *pullProgress) error {
		<-ctx.Done()
		close(ended)
		return ctx.Err()
	}
	first, cancelFirst := context.WithCancel(t.Context())
	second, cancelSecond := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for _, ctx := range []context.Context{first, second} {
		wg.Go(func() {
			if err := p.do(ctx, "k", func(string) {}, fn); !errors.Is(err, context.Canceled) {
				t.Errorf("got %v", err)
			}
		})
	}
	waitFor(t, p, "k", 2)
	cancelFirst()
	waitFor(t, p, "k", 1)
	select {
	case <-ended:
		t.Error("canceled while a task waits")
	default:
	}
	cancelSecond()
	wg.Wait()
	<-ended
}

func TestHasDigest(t *testing.T) {
	const digest = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
	for image, want := range map[string]bool{
		"web": false, "web:1": false, "host:5000/a/web:1": false, "Not An Image": false,
		"web@" + digest: true, "host:5000/a/web:1@" + digest: true, digest: true,
	} {
		if got := hasDigest(image); got != want {
			t.Errorf("hasDigest(%q) = %v", image, got)
		}
	}
}

func TestOutageLastsUntilRegistryResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o outages
		defer o.close()
		var back atomic.Bool
		o.begin(t.Context(), "host:5000/a/web:1", "timeout", func(context.Context, string) bool { return !back.Load() })
		o.begin(t.Context(), "gone:5000/web", "timeout", func(context.Context, string) bool { return true })
		time.Sleep(time.Hour)
		for image, want := range map[string]string{"host:5000/b": "timeout", "host:5001/a/web:1": "", "web": "", "Not An Image": ""} {
			if got := o.reason(image); got != want {
				t.Errorf("%s: %q, want %q", image, got, want)
			}
		}
		back.Store(true)
		time.Sleep(31 * time.Second)
		if o.reason("host:5000/b") != "" {
			t.Error("the registry responds, but tasks do not ask it")
		}
	})
}

// A response of the registry is final. An error before the response is temporary.
func TestPullErrors(t *testing.T) {
	for _, tt := range []struct {
		err   error
		auth  string
		again bool
		want  string
	}{
		{errors.New("Error response from daemon: dial tcp: connection refused"), "", true, "cannot pull image web:1: dial tcp: connection refused"},
		{errors.New("received unexpected HTTP status: 503 Service Unavailable"), "", true, "cannot pull image web:1: received unexpected HTTP status: 503 Service Unavailable"},
		{errors.New("dial tcp: connect: permission denied"), "", true, "cannot pull image web:1: dial tcp: connect: permission denied"},
		{errors.New("no match for platform in manifest: not found"), "", false, "No such image: web:1: no match for platform in manifest: not found"},
		{errors.New("no matching manifest for linux/arm64"), "", false, "No such image: web:1: no matching manifest for linux/arm64"},
		{fmt.Errorf("manifest for web:1 not found: %w", errdefs.ErrNotFound), "", false, "No such image: web:1: manifest for web:1 not found: not found"},
		{errors.New("Head \"x\": no basic auth credentials"), "", false, "access denied to image web:1: Head \"x\": no basic auth credentials (--with-registry-auth passes credentials on)"},
		{errors.New("unauthorized: authentication required"), "given", false, "access denied to image web:1: unauthorized: authentication required"},
		{errors.New("unexpected status: 401 Unauthorized"), "given", false, "access denied to image web:1: unexpected status: 401 Unauthorized"},
	} {
		if early := pullError("web:1", tt.auth, noManifest{error: tt.err}); errors.Is(early, agent.ErrRegistry) != tt.again || early.Error() != tt.want {
			t.Errorf("%v before a response: got %q, temporary %v", tt.err, early, errors.Is(early, agent.ErrRegistry))
		}
		err := pullError("web:1", tt.auth, tt.err)
		if err.Error() != tt.want || errors.Is(err, agent.ErrImage) != tt.again {
			t.Errorf("%v: got %q, temporary %v", tt.err, err, errors.Is(err, agent.ErrImage))
		}
	}
}

func waitFor(t *testing.T, p *pulls, key string, n int) {
	t.Helper()
	eventually.Within(30*time.Second).True(t, "waiters", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.running[key] != nil && p.running[key].waiting == n
	})
}
