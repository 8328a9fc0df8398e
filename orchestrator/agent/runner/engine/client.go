// Package engine provides the Docker Engine client that all parts of the runner share. It negotiates the API version,
// classifies errors, runs commands in containers, and distinguishes task containers from other containers.
package engine

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
)

// Timeout limits calls that are not canceled with their context, because nobody would
// remove an incomplete container. The engine itself waits up to 45 s for a network driver.
const Timeout = 2 * time.Minute

// Client is a connection that outlasts restarts and upgrades of the engine.
type Client struct {
	socket string
	reset  func()
	log    *slog.Logger
	api    atomic.Pointer[versioned]
}

// versioned is a client that uses the API version which the engine reported first.
type versioned struct {
	*client.Client
	// version is empty until the engine has responded.
	version string
}

// New returns a client for an address such as unix:///run/docker.sock. It calls reset whenever the engine may have restarted.
func New(socket string, reset func(), log *slog.Logger) (*Client, error) {
	api, err := connect(socket)
	e := &Client{socket: socket, reset: reset, log: log}
	e.api.Store(&versioned{Client: api})
	return e, err
}

func connect(socket string) (*client.Client, error) {
	api, err := client.New(client.WithHost(socket))
	if err != nil {
		return nil, fmt.Errorf("runner: engine %s: %w", socket, err)
	}
	return api, nil
}

// API returns the current client. Its errors need Classify.
func (e *Client) API() *client.Client { return e.api.Load().Client }

// Negotiate asks the engine for its API version. After an upgrade or a downgrade the engine may
// reject the version agreed on before.
func (e *Client) Negotiate(ctx context.Context) error {
	e.reset()
	api, err := connect(e.socket)
	if err != nil {
		return err
	}
	if _, err := api.Ping(ctx, client.PingOptions{NegotiateAPIVersion: true}); err != nil {
		_ = api.Close()
		return Classify(err)
	}
	before, now := e.api.Load(), &versioned{api, api.ClientVersion()}
	if before.version == now.version || !e.api.CompareAndSwap(before, now) {
		return api.Close()
	}
	if before.version != "" {
		e.log.Info("engine API version changed", "version", now.version, "previous", before.version)
	}
	return before.Close()
}

// Ping returns an error if the engine does not respond.
func (e *Client) Ping(ctx context.Context) error {
	_, err := e.API().Ping(ctx, client.PingOptions{})
	return err
}

// Version returns the API version that is used with the engine.
func (e *Client) Version(ctx context.Context) (string, error) {
	if e.api.Load().version == "" {
		if err := e.Negotiate(ctx); err != nil {
			return "", err
		}
	}
	return e.api.Load().version, nil
}

// Signal tells one receiver that something on the engine may have changed. It needs a buffer of one.
type Signal chan struct{}

// Notify wakes the receiver. It does not block.
func (s Signal) Notify() { tick.Wake(s) }
