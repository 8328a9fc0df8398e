package helper

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
)

// Changes are collected for settleTime. lingerTime lasts from the end of a task until the next one is prepared.
const settleTime, lingerTime, retryTime = 500 * time.Millisecond, 10 * time.Second, 15 * time.Second

// Needs is what a task cannot get back after a prune. Image may be empty.
type Needs struct {
	Image   string
	Volumes []string
}

// Keeper protects the needs of sleeping tasks. A prune at the engine spares only what a running container uses. So one helper mounts all
// volumes, and one runs in each image. They outlive this process, because the engine's socket is all that an operator has then.
type Keeper struct {
	Launcher *Launcher
	// Command is a static binary that runs until its input ends, and its arguments. Without it, nothing is protected.
	Command []string
	Log     *slog.Logger

	needs sync.Map // *Needs by task ID
	due   atomic.Bool

	// mu is held while helpers are replaced.
	mu      sync.Mutex
	helpers map[string]*Container // by what they hold
}

// Keep protects the needs of a task soon.
func (k *Keeper) Keep(task string, n Needs) {
	if len(k.Command) > 0 && (n.Image != "" || len(n.Volumes) > 0) {
		k.needs.Store(task, &n)
		k.schedule(settleTime)
	}
}

// ReleaseSoon ends the protection for a task when its successor has had time to take over.
func (k *Keeper) ReleaseSoon(task string) {
	time.AfterFunc(lingerTime, func() { k.Release(task) })
}

// Release ends the protection for a task.
func (k *Keeper) Release(task string) {
	if _, found := k.needs.LoadAndDelete(task); found {
		k.reconcile()
	}
}

// ReleaseVolume returns when no helper has a volume, also if another release is under way. The other needs of its tasks stay protected.
func (k *Keeper) ReleaseVolume(name string) {
	for task, old := range k.needs.Range {
		n := *old.(*Needs)
		if n.Volumes = slices.DeleteFunc(slices.Clone(n.Volumes), func(v string) bool { return v == name }); len(n.Volumes) < len(old.(*Needs).Volumes) {
			k.needs.CompareAndSwap(task, old, &n)
		}
	}
	k.reconcile()
}

// Flush starts the helpers for all needs now.
func (k *Keeper) Flush() { k.reconcile() }

// Leave leaves the helpers to the next process.
func (k *Keeper) Leave() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.needs.Clear()
	for _, h := range k.helpers {
		h.Disconnect()
		k.Launcher.own.Delete(h.name)
	}
	clear(k.helpers)
}

func (k *Keeper) schedule(after time.Duration) {
	if !k.due.Swap(true) {
		time.AfterFunc(after, func() { k.due.Store(false); k.reconcile() })
	}
}

// reconcile starts new helpers before it removes the former ones.
func (k *Keeper) reconcile() {
	k.mu.Lock()
	defer k.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), engine.Timeout)
	defer cancel()
	want, err := k.wanted(ctx)
	for key, s := range want {
		if k.helpers[key] == nil {
			err = errors.Join(err, k.start(ctx, key, s))
		}
	}
	for key, h := range k.helpers {
		if _, stays := want[key]; !stays && want != nil { // also after a failed start, or no volume could leave a full disk
			delete(k.helpers, key)
			err = errors.Join(err, h.Close())
		}
	}
	if err != nil {
		k.Log.Warn("cannot protect sleeping services from prunes", "error", err)
		k.schedule(retryTime)
	}
}

func (k *Keeper) wanted(ctx context.Context) (map[string]Spec, error) {
	want, volumes := map[string]Spec{}, map[string]bool{}
	for _, n := range k.needs.Range {
		if image := n.(*Needs).Image; image != "" {
			want[image] = Spec{Image: image}
		}
		for _, name := range n.(*Needs).Volumes {
			volumes[name] = true
		}
	}
	if len(volumes) == 0 {
		return want, nil
	}
	list, err := k.Launcher.Engine.API().VolumeList(ctx, client.VolumeListOptions{}) // a mount would create a missing volume
	if err != nil {
		return nil, err
	}
	var names []string
	for _, v := range list.Items {
		if volumes[v.Name] && len(v.Options) == 0 { // no prune removes the others
			names = append(names, v.Name)
		}
	}
	if slices.Sort(names); len(names) > 0 {
		want[strings.Join(names, " ")] = Spec{Volumes: names}
	}
	return want, nil
}

// start starts a helper, which is replaced if it ends.
func (k *Keeper) start(ctx context.Context, key string, s Spec) error {
	s.Name, s.Program, s.Args = SleepPrefix+strings.ToLower(rand.Text()[:12]), k.Command[0], k.Command[1:]
	s.Lasting = true
	h, err := k.Launcher.Start(ctx, s)
	if err != nil {
		return err
	}
	if k.helpers == nil {
		k.helpers = map[string]*Container{}
	}
	k.helpers[key] = h
	go func() {
		_, _ = io.Copy(io.Discard, h) // any end counts
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.helpers[key] == h {
			delete(k.helpers, key)
			k.helpers[h.name] = h // to be removed
			k.schedule(2 * settleTime)
		}
	}()
	return nil
}
