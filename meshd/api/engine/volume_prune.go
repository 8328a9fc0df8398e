package engine

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"slices"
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

// volumePrune spares the data of the cluster. On older engines, it keeps all named volumes if the client's version of the API does so.
func (e *Engine) volumePrune(w http.ResponseWriter, r *http.Request, f wire.Filters) error {
	older, err := e.olderThan(r, anonymousPrune)
	if err != nil {
		return err
	}
	all, err := includesNamed(f)
	err = cmp.Or(f.CheckKeys("all", "label", "label!"), err)
	if err != nil {
		return e.refusePrune(w, r, f, err)
	}
	if v, versioned := wire.RequestVersion(r.Context()); versioned && v.Less(anonymousPrune) {
		all = true
	}
	if older {
		delete(f, "all") // unknown to that engine
	}
	names, spared, err := e.prunable(r.Context(), f, all, older)
	if err != nil {
		return err
	}
	if !spared && (all || !older) {
		return e.Forward(w, WithFilters(r, f))
	}
	wire.Reply(w, http.StatusOK, e.removeUnused(r.Context(), names))
	return nil
}

// refusePrune responds to a prune whose filters meshd cannot apply. The client gets the engine's error if it has one, and otherwise why.
func (e *Engine) refusePrune(w http.ResponseWriter, r *http.Request, f wire.Filters, why error) error {
	f["label"] = append(f["label"], rand.Text()) // so that an engine which knows the filters removes nothing
	status, header, body, err := e.Fetch(WithFilters(r, f))
	if err != nil || status == http.StatusOK {
		return why
	}
	return WriteResponse(w, status, header, body)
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

// prunable returns the unused volumes that a prune removes, and whether the node has any that it has to spare. Those that are in use
// count, since they may be unused a moment later.
func (e *Engine) prunable(ctx context.Context, f wire.Filters, named, older bool) (names []string, spared bool, err error) {
	var unused struct{ Volumes []volume.Volume }
	if err := e.Get(ctx, "/volumes?filters="+url.QueryEscape(`{"dangling":["true"]}`), &unused); err != nil {
		return nil, false, err
	}
	var protected []string
	if e.Custodian != nil {
		if protected, err = e.Custodian.ProtectedVolumes(ctx, named); err != nil {
			return nil, false, fault.New(http.StatusServiceUnavailable,
				`nothing was pruned, because only a manager knows which volumes have the data of services (%v): try again, or use "docker volume rm"`, err)
		}
	}
	for _, v := range unused.Volumes {
		_, labelled := v.Labels[anonymousLabel]
		excluded := len(f["label!"]) > 0 && f.MatchLabels("label!", v.Labels) || !f.MatchLabels("label", v.Labels)
		switch {
		case v.Labels[volumes.LabelFormer] != "" || slices.Contains(protected, v.Name):
			spared = spared || named
		case excluded || v.Driver != "local" || len(v.Options) > 0: // as in the engine
		case named || labelled || older && volumes.Anonymous(v.Name):
			names = append(names, v.Name)
		}
	}
	return names, spared || len(protected) > 0, nil
}

// removeUnused removes volumes, except for those that a container has started to use in the meantime.
func (e *Engine) removeUnused(ctx context.Context, names []string) (report volume.PruneReport) {
	if len(names) == 0 {
		return report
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
	return report
}
