package main

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing/fstest"

	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

const (
	baseImage = "base"
	// baseSize and changeSize are the bytes of the layer that stays, and of the one that each version replaces.
	baseSize, changeSize = 200e6, 20e6
)

// versionLabel returns the label that only the latest image has.
func (d *deployer) versionLabel() string { return fmt.Sprint("bench.version=", d.version) }

// build adds a layer to an image, with BuildKit on the manager. Its bytes are random, so that compression does not change their number.
func (d *deployer) build(ctx context.Context, from, tag string, size int) error {
	d.version++
	data := make([]byte, size)
	rand.Read(data)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := w.AddFS(fstest.MapFS{
		"Dockerfile": {Mode: 0o644, Data: fmt.Appendf(nil, "FROM %s\nCOPY data /data%d\nLABEL %s\n", from, d.version, d.versionLabel())},
		"data":       {Mode: 0o644, Data: data},
	})
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	built, err := d.api.ImageBuild(ctx, &archive, client.ImageBuildOptions{Tags: []string{tag}, Version: build.BuilderBuildKit})
	if err != nil {
		return err
	}
	defer built.Body.Close()
	out, err := io.ReadAll(built.Body)
	if _, reason, failed := bytes.Cut(out, []byte(`"errorDetail":`)); failed {
		return fmt.Errorf("build %s: %s", tag, reason)
	}
	syscall.Sync() // otherwise the deploy would wait for the writes of the build
	return err
}

// startRegistry runs a registry without TLS and passwords on the lab's machine outside of the cluster.
func startRegistry(ctx context.Context, l *lab.Lab, program string) (addr string, stop func(), err error) {
	netns := l.Name() + "-" + lab.Client
	out, err := exec.CommandContext(ctx, "ip", "-n", netns, "-o", "-4", "address", "show", "dev", "eth0").Output()
	if err != nil {
		return "", nil, fmt.Errorf("address of %s: %w", netns, err)
	}
	_, host, _ := strings.Cut(string(out), "inet ")
	host, _, _ = strings.Cut(host, "/")
	addr = at(host, 5000)
	dir, err := os.MkdirTemp("", "meshd-bench")
	if err != nil {
		return "", nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var server sync.WaitGroup
	stop = func() {
		cancel(nil)
		server.Wait()
		_ = os.RemoveAll(dir)
	}
	config := filepath.Join(dir, "config.yaml")
	text := fmt.Appendf(nil, "{version: 0.1, log: {level: error}, http: {addr: %q}, storage: {filesystem: {rootdirectory: %q}}}", addr, dir)
	if err = os.WriteFile(config, text, 0o600); err == nil {
		server.Go(func() {
			out, err := exec.CommandContext(ctx, "ip", "netns", "exec", netns, program, "serve", config).CombinedOutput()
			cancel(fmt.Errorf("the registry has ended: %w: %s", err, out))
		})
		err = waitEvery(ctx, relaxed, func(ctx context.Context) (bool, error) {
			return exec.CommandContext(ctx, "ip", "netns", "exec", netns, "curl", "-f", "--noproxy", "*", addr+"/v2/").Run() == nil, nil
		})
	}
	if err != nil {
		defer stop()
		return "", nil, errors.Join(err, context.Cause(ctx))
	}
	return addr, stop, nil
}
