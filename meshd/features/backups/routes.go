package backups

import (
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/target"
)

func routes(api feature.API) []wire.Route {
	n, h := api.Node, clusterHandlers{node: api.Node, version: api.Version}
	return []wire.Route{
		member.HandleRaw(n, backupsapi.BackUpCluster.Spec, h.backUp),
		member.HandleRaw(n, backupsapi.RestoreCluster.Spec, h.restore),
		member.HandleList(n, backupsapi.ListSchedules, listSchedules),
		member.Handle(n, backupsapi.CreateSchedule, createSchedule),
		member.Handle(n, backupsapi.RemoveSchedule, removeSchedule),
		member.Handle(n, backupsapi.ShowTarget, showTarget),
		member.Handle(n, backupsapi.SetTarget, setTarget),
		member.Handle(n, backupsapi.RemoveTarget, removeTarget),
		member.Handle(n, backupsapi.ShowPassword, showPassword),
		member.HandleList(n, backupsapi.Check, checkBackups),
		member.HandleList(n, backupsapi.CheckAll, checkBackups),
		member.Handle(n, backupsapi.Forget, forgetBackups),
		member.Handle(n, backupsapi.Accept, acceptChange),
		member.HandleList(n, backupsapi.List, listBackups),
		member.Handle(n, backupsapi.BackUp, backUpVolume),
		member.HandleRaw(n, backupsapi.Restore.Spec, restoreVolume),
	}
}

// targetOf returns a manager's access to the backups of volumes.
func targetOf(c member.Control) *target.Server {
	s, _ := member.Part[*target.Server](c.Parts()) // extendManager has added it
	return s
}
