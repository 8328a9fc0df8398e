package runner

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
)

// logDefaults remembers the engine's log settings until it restarts.
type logDefaults struct {
	known  atomic.Bool
	mu     sync.Mutex
	config container.LogConfig
}

// read returns the settings. The engine shows them only in a container, so read creates one with the image of like, and removes it.
func (d *logDefaults) read(ctx context.Context, e *engine.Client, like client.ContainerCreateOptions) (container.LogConfig, error) {
	const name = "meshd-log-defaults"
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.known.Load() {
		return d.config, nil
	}
	remove := func() error {
		_, err := e.API().ContainerRemove(ctx, name, client.ContainerRemoveOptions{RemoveVolumes: true})
		if errdefs.IsNotFound(err) {
			return nil
		}
		return err
	}
	if err := remove(); err != nil { // a crash may have left it
		return d.config, err
	}
	_, err := e.API().ContainerCreate(ctx, client.ContainerCreateOptions{
		Name: name, Platform: like.Platform, Config: &container.Config{Image: like.Config.Image, Entrypoint: []string{name}},
		HostConfig: &container.HostConfig{NetworkMode: network.NetworkNone},
	})
	if err != nil {
		return d.config, err
	}
	res, err := e.API().ContainerInspect(ctx, name, client.ContainerInspectOptions{})
	if err = errors.Join(err, remove()); err == nil {
		d.config = res.Container.HostConfig.LogConfig
		d.known.Store(true)
	}
	return d.config, err
}

// limitLog returns the log settings of a task with a limit in bytes, unless they or the engine's have one. Of the engine's drivers,
// only json-file has none by default.
func limitLog(own, defaults container.LogConfig, limit int64) container.LogConfig {
	const maxSize, maxFile, usualFiles = "max-size", "max-file", 5
	out := container.LogConfig{Type: own.Type, Config: map[string]string{}}
	if own.Type == "" || own.Type == defaults.Type {
		out.Type = defaults.Type
		maps.Copy(out.Config, defaults.Config)
	}
	maps.Copy(out.Config, own.Config)
	if out.Config[maxFile] == "" {
		out.Config[maxFile] = strconv.Itoa(usualFiles)
	}
	files, err := strconv.ParseInt(out.Config[maxFile], 10, 64)
	if out.Type != "json-file" || out.Config[maxSize] != "" || err != nil || files < 1 { // the engine reports an invalid number
		return own
	}
	out.Config[maxSize] = strconv.FormatInt(max(limit/files, 1), 10)
	return out
}
