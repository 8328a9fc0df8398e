package pull

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/jsonstream"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/images/registries"
)

// download returns a pull that receives data for some time.
func download(d time.Duration) func(context.Context, *pullProgress) error {
	return func(ctx context.Context, p *pullProgress) error {
		for n := range int64(d / time.Second) {
			time.Sleep(time.Second)
			p.record(jsonstream.Message{ID: "a", Status: "Downloading", Progress: &jsonstream.Progress{Current: n + 1}})
		}
		return context.Cause(ctx)
	}
}

func TestStalledPulls(t *testing.T) {
	for name, tt := range map[string]struct {
		layers      []string
		other, want time.Duration // how long another pull downloads, and when this one is given up
	}{
		"no manifest":            {nil, time.Hour, registries.ResponseTimeout},
		"no first byte":          {[]string{"Pulling fs layer", "Download complete"}, 0, registries.ResponseTimeout},
		"half a layer":           {[]string{"Downloading", "Waiting"}, time.Hour, downloadTimeout},
		"extraction":             {[]string{"Extracting"}, 0, busyTimeout},
		"silent extraction":      {[]string{"Download complete"}, 0, busyTimeout},
		"queued":                 {[]string{"Waiting"}, 10 * time.Minute, 10*time.Minute + registries.ResponseTimeout},
		"queued on a busy node":  {[]string{"Waiting"}, time.Hour, busyTimeout},
		"no image configuration": {[]string{"Pull complete"}, 0, registries.ResponseTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, began := &pulls{running: map[string]*sharedPull{}}, time.Now()
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() { p.do(t.Context(), "other", func(string) {}, download(tt.other)) })
			err := p.do(t.Context(), "k", func(string) {}, func(ctx context.Context, p *pullProgress) error {
				for ; ctx.Err() == nil && time.Since(began) < time.Hour; time.Sleep(time.Second) {
					for _, status := range tt.layers {
						p.record(jsonstream.Message{ID: status, Status: status, Progress: &jsonstream.Progress{Current: 1, Total: 2}})
					}
				}
				return context.Cause(ctx)
			})
			if took := time.Since(began); !errors.Is(err, agent.ErrStalled) || (took-tt.want).Abs() > 3*time.Second {
				t.Errorf("%s: %v after %v, want a stall after %v", name, err, took, tt.want)
			}
		})
	}
}

func TestLongPullReportsRarely(t *testing.T) {
	for tasks, most := range map[int]int32{1: 125, 200: 3800} {
		synctest.Test(t, func(t *testing.T) {
			p := &pulls{running: map[string]*sharedPull{}}
			var reports atomic.Int32
			var wg sync.WaitGroup
			for range tasks {
				wg.Go(func() {
					var last string
					err := p.do(t.Context(), "k", func(s string) { last = s; reports.Add(1) }, download(time.Hour))
					if err != nil || !strings.HasSuffix(last, "kB, 0 of 1 layers complete") {
						t.Errorf("error %v, last report %q", err, last)
					}
				})
			}
			wg.Wait()
			if n := reports.Load(); n > most {
				t.Errorf("%d tasks sent %d reports in an hour, want at most %d", tasks, n, most)
			}
		})
	}
}
