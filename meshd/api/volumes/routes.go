// Package volumes handles requests that list, release, move, back up, restore, export and import volumes.
//
// This package is internal to meshd. Other modules should not import it.
package volumes

import (
	"net/http"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/volumes/archive"
)

// Handlers handles the requests about the data in volumes.
type Handlers struct {
	Node     member.Node
	Engine   *engine.Engine
	Archives *archive.Streams
}

// Routes returns the routes of all handlers.
func (h Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/export", member.Streaming(h.Node, h.exportVolume)),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/import", member.Streaming(h.Node, h.importVolume)),
		wire.NewRoute(http.MethodGet, report.BackupTargetPath, member.OnManager(h.Node, showTarget)),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath, member.Streaming(h.Node, setTarget)),
		wire.NewRoute(http.MethodDelete, report.BackupTargetPath, member.Streaming(h.Node, removeTarget)),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath+"/password", member.OnManager(h.Node, targetPassword)),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath+"/check", member.OnManager(h.Node, checkBackups)),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath+"/check/*", member.OnManager(h.Node, checkBackups)),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath+"/forget/*", member.Streaming(h.Node, forgetBackups)),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath+"/accept/*", member.Streaming(h.Node, acceptChange)),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/move", member.OnManager(h.Node, moveVolume)),
		wire.NewRoute(http.MethodGet, report.RemainsPath+"*", member.OnManager(h.Node, listRemains)),
		wire.NewRoute(http.MethodGet, containersPath, h.ownContainers),
		wire.NewRoute(http.MethodGet, report.VolumeOpsPath, member.OnManager(h.Node, listOperations)),
		wire.NewRoute(http.MethodGet, report.VolumeOpsPath+"/*", member.OnManager(h.Node, inspectOperation)),
		wire.NewRoute(http.MethodPost, report.VolumeOpsPath+"/*/cancel", member.OnManager(h.Node, cancelOperation)),
		wire.NewRoute(http.MethodGet, report.VolumeBackupsPath, member.Streaming(h.Node, listBackups)),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/backup", member.Streaming(h.Node, backUp)),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/restore", member.Streaming(h.Node, restore)),
		wire.NewRoute(http.MethodGet, "/mesh/volumes", member.OnManager(h.Node, listVolumes)),
		wire.NewRoute(http.MethodGet, report.NetPath+"volumes", h.volumeSizes),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/adopt", member.OnManager(h.Node, adoptVolumes)),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/release", member.OnManager(h.Node, releaseVolume)),
	}
}
