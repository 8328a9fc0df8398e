package pull

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/moby/moby/api/types/jsonstream"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Limits for the time without progress, in addition to registries.ResponseTimeout. A pull that makes progress has no limit.
const (
	// downloadTimeout applies in the middle of a layer.
	downloadTimeout = time.Minute
	// busyTimeout applies while the engine extracts layers or downloads those of other images. It may report nothing meanwhile.
	busyTimeout = 30 * time.Minute
)

type layerPhase int

const (
	layerWaiting layerPhase = iota // for the registry or in the engine's queue; the messages do not tell which
	layerDownloading
	layerDownloaded
	layerExtracting
	layerComplete
)

// layerPhases has the statuses of layers in both image stores of the engine.
var layerPhases = map[string]layerPhase{
	"Pulling fs layer": layerWaiting, "Waiting": layerWaiting, "Downloading": layerDownloading,
	"Verifying Checksum": layerDownloaded, "Download complete": layerDownloaded, "Extracting": layerExtracting,
	"Pull complete": layerComplete, "Already exists": layerComplete,
}

type layerProgress struct {
	phase                     layerPhase
	size, received, extracted int64 // bytes
}

// pullProgress follows the engine's messages about one pull.
type pullProgress struct {
	mu                  sync.Mutex
	layers              map[string]layerProgress
	changed, downloaded time.Time
	// elsewhere is the status while the image is expected from another node, and otherwise empty.
	elsewhere string
}

func newPullProgress() *pullProgress {
	return &pullProgress{layers: map[string]layerProgress{}, changed: time.Now()}
}

// restart forgets the engine's messages, and counts as progress. status is empty if the engine is about to pull.
func (p *pullProgress) restart(status string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.layers)
	p.elsewhere, p.changed = status, time.Now()
}

// record applies a message. Only a change is progress, because the containerd image store repeats its messages ten times a second.
func (p *pullProgress) record(m jsonstream.Message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	phase, ofLayer := layerPhases[m.Status]
	if !ofLayer {
		p.changed = time.Now()
		return
	}
	old, known := p.layers[m.ID]
	next := old
	next.phase = phase
	counted := m.Progress != nil && m.Progress.Units != "s" // the containerd image store counts the seconds of an extraction
	switch {
	case phase == layerDownloading && counted:
		next.size, next.received = m.Progress.Total, m.Progress.Current
	case phase == layerExtracting && counted:
		next.extracted = m.Progress.Current
	case phase == layerDownloaded:
		next.received = max(next.received, next.size)
	}
	if !known || next != old {
		p.layers[m.ID], p.changed = next, time.Now()
	}
	if next.received != old.received {
		p.downloaded = p.changed
	}
}

func (p *pullProgress) lastDownload() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.downloaded
}

// begun reports whether the engine has got as far as the layers.
func (p *pullProgress) begun() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.layers) > 0
}

// sumLocked returns the number of layers in each phase, and the bytes received.
func (p *pullProgress) sumLocked() (in [layerComplete + 1]int, received int64) {
	for _, l := range p.layers {
		in[l.phase]++
		received += l.received
	}
	return in, received
}

// stalled returns an error if the pull has made no progress for too long. anyDownload is when any pull of the node last received data.
func (p *pullProgress) stalled(anyDownload time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	limit, what := registries.ResponseTimeout, "the registry has not responded within"
	switch in, _ := p.sumLocked(); {
	case p.elsewhere != "": // other nodes have shorter limits of their own
		limit, what = busyTimeout, "the engine has not loaded the image within"
	case in[layerDownloading] > 0:
		limit, what = downloadTimeout, "the download has made no progress for"
	case in[layerExtracting] > 0, in[layerDownloaded] > 0 && in[layerWaiting] == 0:
		limit, what = busyTimeout, "the extraction has made no progress for"
	case in[layerWaiting] > 0 && time.Since(anyDownload) < limit:
		limit, what = busyTimeout, "the download has not begun within"
	}
	if time.Since(p.changed) < limit {
		return nil
	}
	return engine.NewError(fmt.Sprintf("%s %v", what, limit), agent.ErrStalled)
}

// String returns the text for a task's status. The bytes come first, because "service ps" shows only 30 characters by default.
func (p *pullProgress) String() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.layers) == 0 {
		return tasklife.Pulling + ": " + cmp.Or(p.elsewhere, "waiting for the registry")
	}
	in, received := p.sumLocked()
	return fmt.Sprintf("%s: %s, %d of %d layers complete", tasklife.Pulling, humanSize(received), in[layerComplete], len(p.layers))
}
