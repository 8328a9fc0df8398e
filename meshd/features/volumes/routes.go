package volumes

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/volumes/archive"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
)

// handlers has the handlers that need more than a manager.
type handlers struct {
	node     member.Node
	engine   *engine.Engine
	archives *archive.Streams
}

func (h handlers) routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, "/volumes/*", h.onThisNode(h.engine.Forward), access.Deploy),
		wire.NewRoute(http.MethodDelete, "/volumes/*", h.onThisNode(h.engine.RemoveVolume), access.Deploy),
		member.HandleList(h.node, volumesapi.List, listVolumes),
		member.Handle(h.node, volumesapi.Move, moveVolume),
		member.HandleList(h.node, volumesapi.Release, releaseVolume),
		member.Handle(h.node, volumesapi.Adopt, adoptVolumes),
		member.HandleRaw(h.node, volumesapi.Export.Spec, h.exportVolume),
		member.HandleRaw(h.node, volumesapi.Import.Spec, h.importVolume),
		member.HandleList(h.node, volumesapi.ListOperations, listOperations),
		member.Handle(h.node, volumesapi.InspectOperation, inspectOperation),
		member.Handle(h.node, volumesapi.CancelOperation, cancelOperation),
		member.Handle(h.node, volumesapi.Remains, listRemains),
		member.HandleList(h.node, volumesapi.ListMembers, listMembers),
		member.Handle(h.node, volumesapi.NodeSizes, h.volumeSizes),
		member.HandleList(h.node, volumesapi.NodeContainers, h.ownContainers),
	}
}
