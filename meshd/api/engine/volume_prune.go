package engine

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/moby/moby/api/types/volume"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// anonymousPrune is the first version in which a prune of volumes removes only anonymous volumes, unless the filter
// "all" is set. Older engines remove all unused volumes.
var anonymousPrune = wire.V(1, 42)

// anonymousLabel is the label of anonymous volumes on engines since anonymousPrune. On older engines, only the name
// shows that a volume is anonymous.
const anonymousLabel = "com.docker.volume.anonymous"

// volumePrune keeps named volumes on older engines if the client uses a version of the API that does so.
func (e *Engine) volumePrune(w http.ResponseWriter, r *http.Request) error {
	older, err := e.olderThan(r, anonymousPrune)
	if err != nil {
		return err
	}
	if !older {
		return e.Forward(w, wire.WithVersion(r))
	}
	// As in the engine, filters of a form in the body take precedence over those in the query.
	r.Body = http.MaxBytesReader(w, r.Body, wire.MaxBody)
	if err := r.ParseForm(); err != nil {
		return fault.Invalid("invalid form: %v", err)
	}
	f, err := wire.PruneFilters(r.Form.Get("filters"))
	if err != nil {
		return err
	}
	if err := f.CheckKeys("all", "label", "label!"); err != nil {
		return err
	}
	all, err := includesNamed(f)
	if err != nil {
		return err
	}
	delete(f, "all") // unknown to the older engine
	if all {
		return e.Forward(w, wire.WithQuery(wire.WithBody(r, nil), url.Values{"filters": {f.Encode()}}))
	}
	report, err := e.pruneAnonymous(r.Context(), f)
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, report)
	return nil
}

// includesNamed returns the value of the filter "all", which is a boolean.
func includesNamed(f wire.Filters) (bool, error) {
	switch values := f["all"]; len(values) {
	case 0:
		return false, nil
	case 1:
		on, err := strconv.ParseBool(values[0])
		if err != nil {
			return false, fault.Invalid("invalid filter 'all': %v", err)
		}
		return on, nil
	default:
		return false, fault.Invalid("invalid filter 'all=%s': only one value is expected", values)
	}
}

// pruneAnonymous removes the unused anonymous volumes that match the filters. The engine does not remove a volume
// that a container has started to use in the meantime.
func (e *Engine) pruneAnonymous(ctx context.Context, f wire.Filters) (report volume.PruneReport, err error) {
	var unused struct{ Volumes []volume.Volume }
	if err := e.Get(ctx, "/volumes?filters="+url.QueryEscape(`{"dangling":["true"]}`), &unused); err != nil {
		return report, err
	}
	var names []string
	for _, v := range unused.Volumes {
		_, labelled := v.Labels[anonymousLabel]
		anonymous := v.Driver == "local" && (labelled || volumes.Anonymous(v.Name))
		excluded := len(f["label!"]) > 0 && f.MatchLabels("label!", v.Labels)
		if anonymous && !excluded && f.MatchLabels("label", v.Labels) {
			names = append(names, v.Name)
		}
	}
	if len(names) == 0 {
		return report, nil
	}
	sizes, err := e.VolumeSizes(ctx)
	if err != nil {
		e.log.Warn("sizes of pruned volumes unknown", "error", err)
	}
	for _, name := range names {
		if err := e.Do(ctx, http.MethodDelete, "/volumes/"+url.PathEscape(name), nil); err != nil {
			e.log.Warn("volume not pruned", "volume", name, "error", err)
			continue
		}
		report.VolumesDeleted = append(report.VolumesDeleted, name)
		report.SpaceReclaimed += sizes[name]
	}
	return report, nil
}
