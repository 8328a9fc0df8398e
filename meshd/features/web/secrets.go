package web

import (
	"bytes"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// refresh is how long secrets are cached.
	refresh = time.Minute
	// retry is the pause after a failed request.
	retry = 2 * time.Second
	// fetchTimeout is the timeout for fetching the secrets.
	fetchTimeout = 10 * time.Second
)

// secretsConfig configures a secretCache.
type secretsConfig struct {
	// Connect returns an RPC client and the address of a manager. It waits until there is one.
	Connect func(context.Context) (client *rpc.Client, manager string, err error)
	// Changed is called when the result of Of has changed.
	Changed func()
	Logger  *slog.Logger
}

// secretCache holds the secrets that this node's proxy needs.
type secretCache struct {
	cfg secretsConfig

	mu       sync.Mutex
	routes   route.Memo
	names    []string // the secrets that services refer to
	guards   []string // those with users or client authorities
	stamp    string   // the last argument of Of
	data     map[string][]byte
	fetched  time.Time
	fetching bool
}

// newSecretCache returns a secretCache.
func newSecretCache(cfg secretsConfig) *secretCache { return &secretCache{cfg: cfg} }

// Of returns the cached secrets that the services' labels and acme refer to. It does not block; missing secrets are fetched in the
// background. All are fetched again when stamp changes, and are outdated until then.
func (c *secretCache) Of(services []routing.Service, acme routing.ACME, stamp string) (_ map[string][]byte, outdated bool) {
	var names, guards []string
	if acme.Binding != "" && len(services) > 0 {
		names = append(names, acme.Binding)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.routes.Done()
	for _, s := range services {
		routes := c.routes.Parse(s.ID, s.Labels)
		names = append(names, route.SecretsOf(routes)...)
		for _, r := range routes {
			guards = append(guards, r.Auth, r.ClientCA)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	c.guards = guards
	if !slices.Equal(c.names, names) || c.stamp != stamp {
		c.names, c.stamp, c.fetched = names, stamp, time.Time{}
		maps.DeleteFunc(c.data, func(name string, _ []byte) bool { return !slices.Contains(names, name) })
	}
	if len(names) > 0 && !c.fetching && time.Since(c.fetched) > refresh {
		c.fetching = true
		go c.fetch()
	}
	return maps.Clone(c.data), len(names) > 0 && c.fetched.IsZero()
}

// fetch retries until it has a reply for the current list of names, or the list is empty.
func (c *secretCache) fetch() {
	for {
		c.mu.Lock()
		names, stamp := c.names, c.stamp
		c.fetching = len(names) > 0
		c.mu.Unlock()
		if len(names) == 0 {
			return
		}
		data, err := c.requestSecrets(names, stamp)
		if err != nil {
			c.cfg.Logger.Warn("cannot get secrets for HTTP from a manager", "error", err)
			time.Sleep(retry) //nolint:forbidigo // nobody waits
			continue
		}
		c.mu.Lock()
		current := slices.Equal(names, c.names) && stamp == c.stamp
		c.fillRemoved(data)
		changed := c.fetched.IsZero() || !maps.EqualFunc(data, c.data, bytes.Equal)
		if current {
			c.data, c.fetched, c.fetching = data, time.Now(), false
		}
		c.mu.Unlock()
		if current {
			if changed {
				c.cfg.Changed()
			}
			return
		}
	}
}

// fillRemoved completes a reply. A removed guard is empty, so that the proxy can tell it from one that is being fetched. Other secrets
// stay until the next refresh, so that a certificate can be removed and created again.
func (c *secretCache) fillRemoved(data map[string][]byte) {
	for name, old := range c.data {
		if data[name] == nil && slices.Contains(c.guards, name) {
			data[name] = []byte{}
		} else if data[name] == nil && c.fetched.IsZero() {
			data[name] = old
		}
	}
}

// requestSecrets gets secrets from a manager, in several parts if they are large.
func (c *secretCache) requestSecrets(names []string, stamp string) (map[string][]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	client, manager, err := c.cfg.Connect(ctx)
	if err != nil {
		return nil, err
	}
	index, _ := strconv.ParseUint(strings.Split(stamp, " ")[0], 10, 64) // it may be empty
	all := map[string][]byte{}
	for missing := names; len(missing) > 0; {
		var r reply
		if err := client.Call(ctx, manager, SecretsPath, request{Names: missing, Index: index}, &r); err != nil {
			return nil, err
		}
		if len(r.Data) == 0 {
			break
		}
		maps.Copy(all, r.Data)
		missing = slices.DeleteFunc(slices.Clone(missing), func(name string) bool { _, ok := all[name]; return ok })
	}
	return all, nil
}
