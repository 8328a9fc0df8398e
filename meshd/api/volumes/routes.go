// Package volumes handles requests that list, release, move, back up, restore, export and import volumes.
package volumes

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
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
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/export", h.owning(h.exportVolume), access.Deploy),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/import", member.Streaming(h.Node, h.importVolume), access.Deploy),
		wire.NewRoute(http.MethodGet, "/volumes/*", h.onThisNode(h.Engine.Forward), access.Deploy),
		wire.NewRoute(http.MethodDelete, "/volumes/*", h.onThisNode(h.Engine.RemoveVolume), access.Deploy),
		wire.NewRoute(http.MethodGet, report.BackupTargetPath, member.OnManager(h.Node, showTarget), access.Administer),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath, member.Streaming(h.Node, setTarget), access.Administer),
		wire.NewRoute(http.MethodDelete, report.BackupTargetPath, member.Streaming(h.Node, removeTarget), access.Administer),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath+"/password", member.OnManager(h.Node, targetPassword), access.Administer),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath+"/check", member.OnManager(h.Node, checkBackups), access.Administer),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath+"/check/*", member.OnManager(h.Node, checkBackups), access.Administer),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath+"/forget/*", member.Streaming(h.Node, forgetBackups), access.Administer),
		wire.NewRoute(http.MethodPost, report.BackupTargetPath+"/accept/*", member.Streaming(h.Node, acceptChange), access.Administer),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/move", member.OnManager(h.Node, moveVolume), access.Administer),
		wire.NewRoute(http.MethodGet, report.RemainsPath+"*", member.OnManager(h.Node, listRemains), access.Administer),
		wire.NewRoute(http.MethodGet, report.MembersPath, member.OnManager(h.Node, listMembers), access.View),
		wire.NewRoute(http.MethodGet, containersPath, h.ownContainers, access.Administer),
		wire.NewRoute(http.MethodGet, report.VolumeOpsPath, member.OnManager(h.Node, listOperations), access.View),
		wire.NewRoute(http.MethodGet, report.VolumeOpsPath+"/*", member.OnManager(h.Node, inspectOperation), access.View),
		wire.NewRoute(http.MethodPost, report.VolumeOpsPath+"/*/cancel", member.OnManager(h.Node, cancelOperation), access.Deploy),
		wire.NewRoute(http.MethodGet, report.VolumeBackupsPath, member.Streaming(h.Node, listBackups), access.View),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/backup", h.owning(backUp), access.Deploy),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/restore", h.owning(restore), access.Deploy),
		wire.NewRoute(http.MethodGet, "/mesh/volumes", member.OnManager(h.Node, listVolumes), access.View),
		wire.NewRoute(http.MethodGet, report.NetPath+"volumes", h.volumeSizes, access.Administer),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/adopt", member.OnManager(h.Node, adoptVolumes), access.Administer),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/release", member.OnManager(h.Node, releaseVolume), access.Administer),
	}
}
