// Package credentials gets short-lived registry credentials from Docker credential helpers, which run on managers.
//
// Image lookups and pulls first use the credentials of the client or the service. If the registry rejects them, they
// try once more with the credentials from a helper. Helpers can be configured only with meshd's flags, and their
// results stay in memory.
//
// A helper inherits the environment and the restrictions of the systemd unit meshd.service.
package credentials

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/meshd/meshd/orchestrator/images/registries"
)

// reuseFor is how long a helper's result or error is reused. Helpers do not say when a token expires, so it covers only one burst of pulls.
const reuseFor = 3 * time.Second

// Helpers runs the helpers of a manager. A nil *Helpers has none.
type Helpers struct {
	programs map[string]string // by registry
	run      func(program, registry string) (string, error)
	running  singleflight.Group
	results  sync.Map // of result, by registry
}

type result struct {
	auth string
	err  error
	at   time.Time
}

// New returns the helpers for settings of the form REGISTRY=HELPER. A helper is an absolute path, or the part of a program's name after
// "docker-credential-". It need not be installed yet.
func New(settings []string) (*Helpers, error) {
	h := &Helpers{programs: map[string]string{}, run: run}
	for _, s := range settings {
		registry, program, _ := strings.Cut(s, "=")
		registry = strings.ToLower(registry)
		switch {
		case program == "" || registries.Of(registry+"/image") != registry:
			return nil, fmt.Errorf("credential helper %q: want REGISTRY=HELPER with the host as in the names of images, such as registry.example.com=pass", s)
		case h.programs[registry] != "":
			return nil, fmt.Errorf("credential helper %q: the registry has one already", s)
		case filepath.IsAbs(program):
		case strings.ContainsAny(program, "/ ,="):
			return nil, fmt.Errorf("credential helper %q: want one name, such as ecr-login, or an absolute path", s)
		default:
			program = programPrefix + strings.TrimPrefix(program, programPrefix)
		}
		h.programs[registry] = program
	}
	return h, nil
}

// Registries returns the hosts that have a helper, in order.
func (h *Helpers) Registries() []string { return slices.Sorted(maps.Keys(h.programs)) }

// Get returns the header X-Registry-Auth for an image, or "" if its registry has no helper.
func (h *Helpers) Get(ctx context.Context, image string) (string, error) {
	registry := strings.ToLower(registries.Of(image))
	if h == nil || h.programs[registry] == "" {
		return "", nil
	}
	select {
	case r := <-h.running.DoChan(registry, func() (any, error) { return h.recent(registry) }):
		return r.Val.(string), r.Err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// recent runs the helper of a registry unless it has just run.
func (h *Helpers) recent(registry string) (string, error) {
	last, _ := h.results.Load(registry)
	r, _ := last.(result)
	if time.Since(r.at) >= reuseFor {
		r.auth, r.err = h.run(h.programs[registry], registry)
		r.at = time.Now()
		h.results.Store(registry, r)
	}
	return r.auth, r.err
}
