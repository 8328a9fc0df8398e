// Package backups handles requests that back up and restore the swarm's state. Package volumes has those for the data of volumes.
package backups

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/backup"
	"github.com/meshd/meshd/orchestrator/store"
)

// Handlers handles the requests about backups. api.Config describes the fields.
type Handlers struct {
	Node    member.Node
	Version string
}

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, "/mesh/backup", member.Streaming(h.Node, h.backup), access.Administer),
		wire.NewRoute(http.MethodPost, "/mesh/restore", h.restore, access.Administer),
		wire.NewRoute(http.MethodGet, "/mesh/backups", member.OnManager(h.Node, listSchedules), access.Administer),
		wire.NewRoute(http.MethodPost, "/mesh/backups/create", member.OnManager(h.Node, createSchedule), access.Administer),
		wire.NewRoute(http.MethodDelete, "/mesh/backups/*", member.OnManager(h.Node, removeSchedule), access.Administer),
	}
}

// backup writes the state of the cluster. The client encrypts it, so that the passphrase never leaves the client's machine.
func (h *Handlers) backup(w http.ResponseWriter, _ *http.Request, c member.Control) error {
	w.Header().Set("Content-Type", "application/octet-stream")
	if err := backup.Write(w, c.Store(), h.Version); err != nil {
		panic(http.ErrAbortHandler) // the client must notice that the response is incomplete
	}
	return nil
}

// restore makes this node the only manager of the swarm in the request's body. It reads the whole body before it changes
// anything.
func (h *Handlers) restore(w http.ResponseWriter, r *http.Request) error {
	if member.InSwarm(h.Node.Status().State) && !wire.IsSet(r, "leave") && !wire.IsSet(r, "force") {
		return member.ErrRestoreInSwarm // before the backup is read
	}
	_, state, err := backup.Read(r.Body)
	if errors.Is(err, backup.ErrForeign) || errors.Is(err, backup.ErrDamaged) {
		return fault.Invalid("%v", err)
	}
	if err != nil {
		return err
	}
	q := r.URL.Query()
	restored, err := h.Node.Restore(r.Context(), state, member.RestoreRequest{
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
