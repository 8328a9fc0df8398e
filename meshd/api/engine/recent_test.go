package engine_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/wire"
)

// builder is an engine with one image. Like Docker's, it remembers 256 events.
type builder struct {
	version string

	mu                sync.Mutex
	build, inspection int
	times             []time.Time
	kinds             []string
}

func (b *builder) event(kind string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if kind == "image" {
		b.build++
	}
	if kind != "image" || b.version != "1.45" {
		b.times, b.kinds = append(b.times, time.Now()), append(b.kinds, kind)
	}
}

func (b *builder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case r.URL.Path == "/version":
		fmt.Fprintf(w, `{"ApiVersion": %q}`, b.version)
	case strings.HasPrefix(r.URL.Path, "/images/"):
		b.inspection++
		fmt.Fprintf(w, `{"Build": %d}`, b.build)
	default:
		since, _ := wire.ParseEventTime(r.FormValue("since"))
		for i := max(len(b.times)-256, 0); i < len(b.times); i++ {
			if !b.times[i].Before(since) {
				fmt.Fprintf(w, `{"Type": %q}`, b.kinds[i])
			}
		}
	}
}

func TestImageIsNeverOutdated(t *testing.T) {
	for _, version := range []string{"1.45", "1.52"} {
		b, rng := &builder{version: version}, rand.New(rand.NewPCG(1, 1))
		path := filepath.Join(t.TempDir(), "engine.sock")
		l, err := net.Listen("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: b}
		go server.Serve(l)
		defer server.Close()
		e, builds := engine.New(path, slog.New(slog.DiscardHandler)), 0
		defer e.Close()
		for range 300 {
			if rng.IntN(10) == 0 {
				builds++
				b.event("image")
			}
			for range []int{0, 0, 0, 0, 0, 0, 1, 300}[rng.IntN(8)] {
				b.event("container")
			}
			var got struct{ Build int }
			if err := e.Image(t.Context(), "app", &got); err != nil || got.Build != builds {
				t.Fatalf("API %s: got build %d of %d: %v", version, got.Build, builds, err)
			}
		}
		if version == "1.52" && b.inspection > 150 {
			t.Errorf("%d inspections for 300 calls", b.inspection)
		}
	}
}
