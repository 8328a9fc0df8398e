package backups

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/backups/cluster"
	"github.com/meshd/meshd/orchestrator/store"
)

// clusterHandlers back up and restore the state of the cluster.
type clusterHandlers struct {
	node    member.Node
	version string
}

func (h clusterHandlers) backUp(w http.ResponseWriter, _ *http.Request, c member.Control) error {
	w.Header().Set("Content-Type", "application/octet-stream")
	if err := cluster.Write(w, c.Store(), h.version); err != nil {
		panic(http.ErrAbortHandler) // the client must notice that the response is incomplete
	}
	return nil
}

func (h clusterHandlers) restore(w http.ResponseWriter, r *http.Request, _ member.Control) error {
	if member.InSwarm(h.node.Status().State) && !wire.IsSet(r, "leave") && !wire.IsSet(r, "force") {
		return member.ErrRestoreInSwarm // before the backup is read
	}
	_, state, err := cluster.Read(r.Body)
	if errors.Is(err, cluster.ErrForeign) || errors.Is(err, cluster.ErrDamaged) {
		return fault.Invalid("%v", err)
	}
	if err != nil {
		return err
	}
	q := r.URL.Query()
	restored, err := h.node.Restore(r.Context(), state, member.RestoreRequest{
		Leave: wire.IsSet(r, "leave"), Force: wire.IsSet(r, "force"),
		ListenAddr: q.Get("listen-addr"), AdvertiseAddr: q.Get("advertise-addr"), DataPathAddr: q.Get("data-path-addr"),
	})
	if err != nil {
		return err
	}
	state.View(func(v *store.View) {
		for _, c := range v.Credentials() {
			if (v.InForce(c, time.Now()) || c.Dashboard != "" && !c.Removed) && !slices.Contains(restored.Users, c.Name) {
				restored.Users = append(restored.Users, c.Name)
			}
		}
		for _, t := range v.Trusts() {
			restored.Users = append(restored.Users, t.Name)
		}
		for _, d := range v.Devices() {
			restored.Devices = append(restored.Devices, d.Name)
		}
		for _, c := range v.Channels() {
			restored.Channels = append(restored.Channels, c.Name)
		}
	})
	wire.Reply(w, http.StatusOK, restored)
	return nil
}
