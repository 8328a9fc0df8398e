package runner

import (
	"context"
	"fmt"

	"github.com/moby/moby/client"
)

// engineClient is a client that uses the API version which the engine reported first.
type engineClient struct {
	*client.Client
	// version is empty until the engine has responded.
	version string
}

func connect(socket string) (*client.Client, error) {
	api, err := client.New(client.WithHost(socket))
	if err != nil {
		return nil, fmt.Errorf("runner: engine %s: %w", socket, err)
	}
	return api, nil
}

// engine returns the current client.
func (r *Runner) engine() *engineClient { return r.api.Load() }

// negotiate asks the engine for its API version. After an upgrade or a downgrade the engine may
// reject the version agreed on before.
func (r *Runner) negotiate(ctx context.Context) error {
	r.mu.Lock()
	r.described = false
	r.mu.Unlock()
	r.Images().Reset()
	api, err := connect(r.cfg.Socket)
	if err != nil {
		return err
	}
	if _, err := api.Ping(ctx, client.PingOptions{NegotiateAPIVersion: true}); err != nil {
		_ = api.Close()
		return convertError(err)
	}
	before, now := r.engine(), &engineClient{api, api.ClientVersion()}
	if before.version == now.version || !r.api.CompareAndSwap(before, now) {
		return api.Close()
	}
	if before.version != "" {
		r.log.Info("engine API version changed", "version", now.version, "previous", before.version)
	}
	return before.Close()
}

// version returns the API version that is used with the engine.
func (r *Runner) version(ctx context.Context) (string, error) {
	if r.engine().version == "" {
		if err := r.negotiate(ctx); err != nil {
			return "", err
		}
	}
	return r.engine().version, nil
}
