package target

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// maxFile limits a file in bytes, and the sum of those in progress that exceed grantMemory. restic never splits the listing of a
	// directory, which has about 80 bytes for each entry.
	maxFile = 256 << 20
	// largeTimeout limits the upload of such a file, because other nodes may be waiting for its memory.
	largeTimeout = 20 * time.Minute
	// grantMemory limits the other uploads of a grant in progress, in bytes. Those of restic have about 16 MiB.
	grantMemory = 64 << 20
	// minRequest is what each request counts towards that limit.
	minRequest = 1 << 20
	// maxFiles limits the files that are listed or uploaded, which allows 30 TB in a repository.
	maxFiles = 2_000_000
	// maxSnapshots limits the snapshots of a grant.
	maxSnapshots = 16
)

var errTooLarge = fmt.Errorf("a directory of the volume has too many files, since its listing exceeds %d MiB: spread them over subdirectories", maxFile>>20)

// refusal is the status for a wrong request. restic does not repeat requests that are forbidden.
type refusal int

const errForbidden = refusal(http.StatusForbidden)

func (r refusal) Error() string { return http.StatusText(int(r)) }

// serve answers a request of restic's REST protocol for a file or a directory of the repository.
func (g *Grant) serve(w http.ResponseWriter, r *http.Request, file string) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer g.interruptAtEnd(w, cancel)()
	err := g.route(w, r.WithContext(ctx), file)
	status, refused := errors.AsType[refusal](err)
	switch {
	case err == nil:
		return
	case refused:
	case ctx.Err() != nil:
		status = errForbidden
	case errors.Is(err, fs.ErrNotExist) && r.Method != http.MethodPost:
		status = http.StatusNotFound
	default:
		status = g.failed(err)
	}
	http.Error(w, status.Error(), int(status))
}

// interruptAtEnd ends a request with the grant, so that a stalled node cannot keep the leader's memory.
func (g *Grant) interruptAtEnd(w http.ResponseWriter, cancel func()) (stop func()) {
	if g.cause() != nil {
		return func() {} // the request is refused
	}
	done := make(chan struct{})
	stopped := g.onEnd(func() {
		defer close(done)
		cancel()
		c := http.NewResponseController(w)
		c.SetReadDeadline(time.Now())
		c.SetWriteDeadline(time.Now())
	})
	return func() {
		if !stopped() {
			<-done
		}
	}
}

// failed records a failure of the target, and returns its status. restic repeats most requests for 15 minutes.
func (g *Grant) failed(err error) refusal {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failure = err
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return http.StatusInsufficientStorage
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS), errors.Is(err, errLockLost), errors.Is(err, errTooLarge):
		return errForbidden
	}
	return http.StatusBadGateway
}

func (g *Grant) route(w http.ResponseWriter, r *http.Request, file string) error {
	if g.cause() != nil {
		return errForbidden
	}
	weight := min(max(r.ContentLength, minRequest), grantMemory)
	if err := g.memory.Acquire(r.Context(), weight); err != nil {
		return err
	}
	defer g.memory.Release(weight)
	kind, id, _ := strings.Cut(file, "/")
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case file == "config" && reads:
		return serveBytes(w, r, g.configFile)
	case !slices.Contains([]string{"data", "index", "snapshots", "keys", "locks"}, kind):
	case id == "" && reads:
		g.list(r.Context(), w, kind)
		return nil
	case !validID(id):
	case reads:
		return g.get(w, r, kind, id)
	case kind == "locks": // the grant has its own
		return nil
	case r.Method == http.MethodPost && kind != "keys" && (g.access == Append || g.access.exclusive()):
		return g.put(w, r, kind, id)
	case r.Method == http.MethodDelete && (kind == "data" || kind == "index") && g.access.exclusive():
		return g.remove(r.Context(), kind, id)
	}
	return errForbidden
}

func (g *Grant) remove(ctx context.Context, kind, id string) error {
	switch {
	case g.access != repairing:
	case kind == "data": // it is pruned when no backup lacks data any more
		return nil
	case g.Err() != nil: // restic takes what it could not download for lost
		return errForbidden
	}
	if err := g.confirm(ctx); err != nil {
		return err
	}
	return g.files.Remove(ctx, g.name(kind, id))
}

func serveBytes(w http.ResponseWriter, r *http.Request, data []byte) error {
	if data == nil {
		return fs.ErrNotExist
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
	return nil
}

// inMemory returns the files of a kind that the grant has in memory, and whether they hide those of the target.
func (g *Grant) inMemory(kind string) (files map[string][]byte, only bool) {
	switch kind {
	case "keys":
		return map[string][]byte{hash(g.keyFile): g.keyFile}, true
	case "snapshots":
		g.mu.Lock()
		defer g.mu.Unlock()
		return maps.Clone(g.snapshots), g.access == checking || g.access == repairing
	}
	return nil, kind == "locks"
}

// list streams the files of a kind. After a failure the JSON is incomplete, so restic cannot take it for the whole list.
func (g *Grant) list(ctx context.Context, w http.ResponseWriter, kind string) {
	w.Header().Set("Content-Type", "application/vnd.x.restic.rest.v2")
	fmt.Fprint(w, "[")
	comma := ""
	add := func(id string, size int64) {
		fmt.Fprintf(w, `%s{"name":%q,"size":%d}`, comma, id, size)
		comma = ","
	}
	own, only := g.inMemory(kind)
	for id, data := range own {
		add(id, int64(len(data)))
	}
	if !only {
		err := g.files.List(ctx, g.path+"/"+kind+"/", maxFiles, func(name string, size int64) {
			if id := path.Base(name); validID(id) && name == g.name(kind, id) && own[id] == nil {
				add(id, size)
			}
		})
		if err != nil {
			if ctx.Err() == nil {
				_ = g.failed(err) // the status is sent
			}
			return
		}
	}
	fmt.Fprint(w, "]")
}

func (g *Grant) get(w http.ResponseWriter, r *http.Request, kind, id string) error {
	if own, only := g.inMemory(kind); only || own[id] != nil {
		return serveBytes(w, r, own[id])
	}
	offset, length, err := parseRange(r.Header.Get("Range"))
	if err != nil {
		return err
	}
	body, size, err := g.files.Get(r.Context(), g.name(kind, id), offset, length)
	if err != nil {
		return err
	}
	defer body.Close()
	if size >= 0 {
		w.Header().Set("Content-Length", strconv.FormatInt(size, 10))
	}
	if length > 0 {
		w.WriteHeader(http.StatusPartialContent)
	}
	if r.Method == http.MethodGet {
		_, _ = io.Copy(w, body) // restic notices a short file, and tries again
	}
	return nil
}

// parseRange returns the part of a file that a header asks for, or zeros for all of it.
func parseRange(header string) (offset, length int64, err error) {
	if header == "" || header == "bytes=0-" {
		return 0, 0, nil
	}
	from, to, _ := strings.Cut(strings.TrimPrefix(header, "bytes="), "-")
	first, err := strconv.ParseUint(from, 10, 32)
	last := uint64(1<<32 - 1)
	if err == nil && to != "" {
		last, err = strconv.ParseUint(to, 10, 32)
	}
	if err != nil || last < first {
		return 0, 0, refusal(http.StatusRequestedRangeNotSatisfiable)
	}
	return int64(first), int64(last - first + 1), nil
}

// put stores a file if its name is its hash. So a file can be replaced only by itself.
func (g *Grant) put(w http.ResponseWriter, r *http.Request, kind, id string) error {
	if r.ContentLength <= 0 || kind == "snapshots" && r.ContentLength > maxSmall {
		return errForbidden
	}
	if r.ContentLength > maxFile {
		_, _ = io.Copy(io.Discard, r.Body) // restic would repeat an upload that breaks off
		return errTooLarge
	}
	if r.ContentLength > grantMemory {
		if err := g.server.large.Acquire(r.Context(), r.ContentLength); err != nil {
			return err
		}
		defer g.server.large.Release(r.ContentLength)
		http.NewResponseController(w).SetReadDeadline(time.Now().Add(largeTimeout))
	}
	data := make([]byte, r.ContentLength)
	if _, err := io.ReadFull(r.Body, data); err != nil || hash(data) != id {
		return refusal(http.StatusBadRequest)
	}
	if err := g.note(kind, id, data); err != nil || kind == "snapshots" {
		return err
	}
	if g.S3 == nil { // a file below an empty mount point would be missing later
		if err := g.lock.held(r.Context()); err != nil {
			return err
		}
	}
	if g.access != pruning {
		defer g.server.writing.Add(-r.ContentLength)
		if err := g.checkSpace(g.server.writing.Add(r.ContentLength)); err != nil {
			return err
		}
	}
	return g.files.Put(r.Context(), g.name(kind, id), data)
}

// note counts an upload against the limits, and keeps it if it is a snapshot.
func (g *Grant) note(kind, id string, data []byte) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.uploads++; g.uploads > maxFiles || kind == "snapshots" && len(g.snapshots) >= maxSnapshots {
		return errForbidden
	}
	if kind == "snapshots" {
		g.snapshots[id] = data
	}
	return nil
}
