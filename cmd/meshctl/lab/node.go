package lab

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"syscall"
	"time"

	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/meshd/report"
)

const (
	startTimeout = 60 * time.Second
	stopTimeout  = 240 * time.Second // as in meshd-shutdown.service
	killTimeout  = 20 * time.Second
)

// Start starts a node, or those of its daemons that are not running. The node keeps its address
// and state.
func (l *Lab) Start(ctx context.Context, node string) error {
	r, err := readRecord(l.name)
	if err != nil {
		return err
	}
	n, err := r.node(node)
	if err != nil {
		return err
	}
	ctx, cancel := withTimeout(ctx, startTimeout)
	defer cancel()
	if r.Boot != bootID() {
		return fmt.Errorf("the machine was rebooted after lab %s was created, so its network is gone: run meshctl lab down --name %s, then lab up", r.Name, r.Name)
	}
	if !n.Init.alive() {
		if err := l.boot(ctx, r, n); err != nil {
			return err
		}
	}
	return l.startDaemons(ctx, r, n)
}

// boot creates the node's namespaces and starts its init. It first removes remains of an earlier
// run.
func (l *Lab) boot(ctx context.Context, r record, n nodeRecord) error {
	if err := l.clearNode(ctx, n.Name); err != nil {
		return err
	}
	for _, dir := range []string{runDir(l.name, n.Name), stateDir(l.name, n.Name)} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if err := connectMachine(r, n.Name); err != nil {
		return err
	}
	p, err := spawnInit(l.name, n.Name)
	if err != nil {
		return err
	}
	return updateNode(l.name, n.Name, func(n *nodeRecord) { n.Init = p })
}

// Replace sets the path of the meshd that a node uses after its next start, to test upgrades.
func (l *Lab) Replace(node, meshd string) error {
	return updateNode(l.name, node, func(n *nodeRecord) { n.Meshd = meshd })
}

// Signal sends a signal to a daemon. Start starts it again if it has ended.
func (l *Lab) Signal(ctx context.Context, node, daemon string, sig syscall.Signal) error {
	_, err := callInit(ctx, l.name, node, request{Op: "signal", Name: daemon, Signal: int(sig)})
	return err
}

// WaitEnded waits until the daemon has ended.
func (l *Lab) WaitEnded(ctx context.Context, node, daemon string) error {
	return poll(ctx, func() error {
		answer, err := callInit(ctx, l.name, node, request{Op: "status"})
		if err == nil && answer.Running[daemon] != 0 {
			return fmt.Errorf("%s of %s is still running", daemon, node)
		}
		return nil // without init, no daemon is running
	})
}

// Kill simulates a power failure: it disconnects the node from the network, and then kills all
// its processes at once. The disks are kept.
func (l *Lab) Kill(ctx context.Context, node string) error {
	n, err := l.node(node)
	if err != nil {
		return err
	}
	if err := disconnectMachine(l.name, node); err != nil {
		return err
	}
	ctx, cancel := withTimeout(ctx, killTimeout)
	defer cancel()
	if err := n.Init.kill(ctx, l.Cgroup(node)); err != nil {
		return err
	}
	return l.markStopped(ctx, node)
}

// Stop shuts a node down in the same order as systemd with meshd's units: meshd stops its tasks
// gracefully, then the other containers, the engine and meshd are stopped. meshd is last, because
// the engine needs its network driver to stop a container, and retries each call for a long time.
func (l *Lab) Stop(ctx context.Context, node string) error {
	n, err := l.node(node)
	if err != nil {
		return err
	}
	if n.Init.alive() {
		ctx, cancel := withTimeout(ctx, stopTimeout)
		defer cancel()
		l.shutDown(ctx, node)
	}
	return l.Kill(ctx, node)
}

// shutDown stops as much as possible until ctx ends. Kill ends the rest.
func (l *Lab) shutDown(ctx context.Context, node string) {
	if err := l.stopTasks(ctx, node); err != nil {
		l.logf("%s: stop tasks: %v", node, err)
	}
	if err := l.stopContainers(ctx, node); err != nil {
		l.logf("%s: stop containers: %v", node, err)
	}
	l.stopDaemon(ctx, node, Engine)
	l.stopDaemon(ctx, node, Meshd)
}

// stopTasks does the same as `meshctl shutdown`.
func (l *Lab) stopTasks(ctx context.Context, node string) error {
	req, err := http.NewRequestWithContext(ctx, report.ShutDown.Method, "http://meshd"+report.ShutDown.Path, nil)
	if err != nil {
		return err
	}
	resp, err := l.MeshdHTTP(node).Do(req)
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, os.ErrNotExist) {
		return nil // meshd is not running
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != report.ShutDown.Status {
		return fmt.Errorf("meshd returned %s", resp.Status)
	}
	l.logf("%s: all tasks have stopped", node)
	return nil
}

func (l *Lab) stopDaemon(ctx context.Context, node, daemon string) {
	if err := l.Signal(ctx, node, daemon, syscall.SIGTERM); err != nil {
		return // it is not running
	}
	if err := l.WaitEnded(ctx, node, daemon); err != nil {
		l.logf("%v", err)
		return
	}
	l.logf("%s: %s exited", node, daemon)
}

func (l *Lab) stopContainers(ctx context.Context, node string) error {
	api, err := l.EngineClient(node)
	if err != nil {
		return err
	}
	defer api.Close()
	running, err := api.ContainerList(ctx, client.ContainerListOptions{})
	if err != nil {
		return err
	}
	var group errgroup.Group
	for _, c := range running.Items {
		group.Go(func() error {
			_, err := api.ContainerStop(ctx, c.ID, client.ContainerStopOptions{})
			return err
		})
	}
	return group.Wait()
}

// markStopped removes the remains of a stopped node, except for its disk and logs.
func (l *Lab) markStopped(ctx context.Context, node string) error {
	if err := l.clearNode(ctx, node); err != nil {
		return err
	}
	return updateNode(l.name, node, func(n *nodeRecord) { n.Init = process{} })
}

// clearNode may be called repeatedly. It also kills processes that were started in the node's
// network namespace from outside.
func (l *Lab) clearNode(ctx context.Context, node string) error {
	if err := disconnectMachine(l.name, node); err != nil {
		return err
	}
	if err := killIn(ctx, []string{netnsPath(l.name, node)}, l.Cgroup(node)); err != nil {
		return err
	}
	if err := delNetns(netnsName(l.name, node)); err != nil {
		return err
	}
	for _, socket := range []func(lab, node string) string{meshdSocket, engineSocket, containerdSocket, initSocket} {
		if err := os.Remove(socket(l.name, node)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return removeCgroups(ctx, cgroupParent(l.name, node))
}

// killIn kills all processes in the given network namespaces, whose containers are below cgroup.
func killIn(ctx context.Context, namespaces []string, cgroup string) error {
	return poll(ctx, func() error {
		left := processesIn(namespaces)
		for _, p := range left {
			if err := p.kill(ctx, cgroup); err != nil {
				return err
			}
		}
		if len(left) > 0 {
			return fmt.Errorf("%d processes left", len(left))
		}
		return nil
	})
}
