package pull

import (
	"context"
	"sync"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/images/registries"
)

// outages has the registries that the engine cannot connect to. If packets vanish, the engine needs 15 to 60 s to find that out, and each
// start on a node without internet access would wait so long. Instead, a goroutine keeps trying, and ends the outage at the first other result.
type outages struct {
	mu      sync.Mutex
	current map[string]*outage // by registry
	probes  sync.WaitGroup
}

type outage struct {
	reason string
	cancel context.CancelFunc
}

// reason returns why the registry of an image is unreachable, or "" if it is not known to be.
func (o *outages) reason(image string) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if out := o.current[registries.Of(image)]; out != nil {
		return out.reason
	}
	return ""
}

// begin records an outage of an image's registry. It lasts as long as unreachable returns true.
func (o *outages) begin(ctx context.Context, image, reason string, unreachable func(context.Context, string) bool) {
	registry := registries.Of(image)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current[registry] != nil {
		return
	}
	if o.current == nil {
		o.current = map[string]*outage{}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	o.current[registry] = &outage{reason, cancel}
	o.probes.Go(func() {
		defer cancel()
		backoff := tick.Backoff{Min: time.Second, Max: 30 * time.Second, Jitter: true}
		for n := 1; ctx.Err() == nil && unreachable(ctx, image); n++ {
			tick.Sleep(ctx, backoff.Delay(n))
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.current, registry)
	})
}

// close ends all goroutines.
func (o *outages) close() {
	o.mu.Lock()
	for _, out := range o.current {
		out.cancel()
	}
	o.mu.Unlock()
	o.probes.Wait()
}

// unreachable tries the registry of an image through the engine, which may use a proxy. It needs no credentials, since a denial is a response.
func (p *Puller) unreachable(ctx context.Context, image string) bool {
	ctx, cancel := context.WithTimeout(ctx, registries.ResponseTimeout)
	defer cancel()
	began := time.Now()
	_, err := p.engine.API().DistributionInspect(ctx, image, client.DistributionInspectOptions{})
	return err != nil && ctx.Err() == nil && registries.Unreachable(err.Error(), time.Since(began))
}

// mirrored reports whether the engine may ask a mirror for an image. A failure then says nothing about other images: the engine tries the
// registry itself only for those that the mirror lacks.
func (p *Puller) mirrored(ctx context.Context, image string) bool {
	if registries.Of(image) != "docker.io" {
		return false
	}
	res, err := p.engine.API().Info(ctx, client.InfoOptions{})
	return err != nil || res.Info.RegistryConfig != nil && len(res.Info.RegistryConfig.Mirrors) > 0
}
