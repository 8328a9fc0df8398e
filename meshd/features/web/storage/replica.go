package storage

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/meshd/meshd/meshd/features/web/storage/message"
)

// replica is the local copy of all files.
type replica struct {
	mu    sync.Mutex
	files map[string]message.File
	// keys are the sorted keys of files, or nil after a change.
	keys []string
	// index is the raft index up to which the copy has all changes. It is zero before the first listing.
	index uint64
	// since equals index, or is zero if the next listing must include all values.
	since   uint64
	updated chan struct{} // closed when index changes
	// listing collects the files of a new listing.
	listing map[string]message.File
}

func newReplica() *replica { return &replica{updated: make(chan struct{})} }

// errMismatch means that the replica has diverged from the managers and must be reloaded in full.
var errMismatch = errors.New("the copy of the certificate storage is from another history")

// begin prepares for a new stream of Updates, and returns its WatchRequest.Since.
func (r *replica) begin() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listing = nil
	return r.since
}

// forceResync makes the next listing contain all values.
func (r *replica) forceResync() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.since = 0
}

// apply applies an Update and returns the keys that have changed.
func (r *replica) apply(u message.Update) (changed []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if u.All {
		changed, err = r.listLocked(u)
	} else {
		for _, key := range u.Removed {
			delete(r.files, key)
		}
		for _, f := range u.Files {
			r.files[f.Key] = f
			changed = append(changed, f.Key)
		}
		changed = append(changed, u.Removed...)
	}
	if err != nil {
		r.since = 0
		return nil, err
	}
	if u.Index == 0 {
		return nil, nil
	}
	r.keys, r.index, r.since = nil, u.Index, u.Index
	close(r.updated)
	r.updated = make(chan struct{})
	return changed, nil
}

func (r *replica) listLocked(u message.Update) (changed []string, err error) {
	if r.listing == nil {
		r.listing = map[string]message.File{}
	}
	for _, f := range u.Files {
		if f.Known {
			own := r.files[f.Key]
			if own.Version != f.Version || !own.Modified.Equal(f.Modified) {
				return nil, errMismatch
			}
			f = own
		}
		r.listing[f.Key] = f
	}
	if u.Index == 0 {
		return nil, nil
	}
	for key, f := range r.listing {
		if r.files[key].Version != f.Version {
			changed = append(changed, key)
		}
	}
	for key := range r.files {
		if _, exists := r.listing[key]; !exists {
			changed = append(changed, key)
		}
	}
	r.files, r.listing = r.listing, nil
	return changed, nil
}

// await waits until the copy has all changes up to an index.
func (r *replica) await(ctx context.Context, index uint64) error {
	for {
		r.mu.Lock()
		reached, updated := r.index >= index, r.updated
		r.mu.Unlock()
		if reached {
			return nil
		}
		select {
		case <-updated:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *replica) load(key string) (message.File, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f, ok := r.files[key]
	return f, ok
}

// below returns the files below a directory, sorted by key.
func (r *replica) below(dir string) []message.File {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.keys == nil {
		r.keys = make([]string, 0, len(r.files))
		for key := range r.files {
			r.keys = append(r.keys, key)
		}
		slices.Sort(r.keys)
	}
	if dir != "" {
		dir += "/"
	}
	from, _ := slices.BinarySearch(r.keys, dir)
	var out []message.File
	for _, key := range r.keys[from:] {
		if !strings.HasPrefix(key, dir) {
			break
		}
		out = append(out, r.files[key])
	}
	return out
}

// children returns the keys of the files and directories in dir, and of their descendants if recursive is set.
func children(dir string, files []message.File, recursive bool) []string {
	if dir != "" {
		dir += "/"
	}
	var out []string
	seen := map[string]bool{}
	add := func(key string) {
		if !seen[key] {
			seen[key] = true
			out = append(out, key)
		}
	}
	for _, f := range files {
		rest := f.Key[len(dir):]
		for i := range len(rest) {
			if rest[i] != '/' {
				continue
			}
			if add(dir + rest[:i]); !recursive {
				rest = ""
				break
			}
		}
		if rest != "" {
			add(f.Key)
		}
	}
	return out
}
