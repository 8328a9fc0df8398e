package mesh

import (
	"net/http"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/web"
)

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	get := http.MethodGet
	return []wire.Route{
		wire.NewRoute(get, "/metrics", h.metrics), wire.NewRoute(get, "/mesh/net/check", h.netCheck), wire.NewRoute(get, "/mesh/net/checks", h.netChecks),
		wire.NewRoute(get, NetPath+"doctor", h.examineSelf), wire.NewRoute(get, NetPath+"try", h.trySelf), wire.NewRoute(get, "/mesh/doctor", h.examineAll),
		wire.NewRoute(get, "/mesh/net/flows", h.netFlows), wire.NewRoute(get, "/mesh/net/trace", h.netTrace),
		wire.NewRoute(get, NetPath+"activity", h.netActivity),
		wire.NewRoute(get, NetPath+"denials", h.netDenials), wire.NewRoute(get, "/mesh/policy/suggest", member.OnManager(h.Node, h.suggestPolicy)),
		wire.NewRoute(get, usage.Path, member.Unsynced(h.Node, h.serviceUsage)),
		wire.NewRoute(get, "/mesh/http", h.httpRoutes),
		h.certificateRoute(web.Renew), h.certificateRoute(web.Import), h.certificateRoute(web.RotateRoot),
		wire.NewRoute(get, "/mesh/net/lags", member.OnManager(h.Node, h.netLags)),
		wire.NewRoute(http.MethodPost, "/mesh/shutdown", h.shutDown),
		wire.NewRoute(http.MethodPost, "/mesh/firewall/allow", h.allowNode),
		wire.NewRoute(http.MethodPost, "/mesh/keys/rotate", member.OnManager(h.Node, h.rotateKeys)),
		wire.NewRoute(get, report.PolicyPath, member.OnManager(h.Node, h.listPolicy)),
		wire.NewRoute(get, report.RevocationsPath, member.OnManager(h.Node, listRevocations)),
		wire.NewRoute(http.MethodPost, report.PolicyPath+"/stack/*", member.OnManager(h.Node, setDefault(setStackDefault))),
		wire.NewRoute(http.MethodPost, report.PolicyPath+"/network/*", member.OnManager(h.Node, setDefault(setNetworkDefault))),
		wire.NewRoute(http.MethodPost, report.PolicyPath+"/restrict", member.OnManager(h.Node, h.restrict)),
		wire.NewRoute(get, "/mesh/level", member.OnManager(h.Node, h.level)),
		wire.NewRoute(get, "/mesh/backup", member.Streaming(h.Node, h.backup)),
		wire.NewRoute(http.MethodPost, "/mesh/restore", h.restore),
		wire.NewRoute(get, "/mesh/backups", member.OnManager(h.Node, h.listSchedules)),
		wire.NewRoute(http.MethodPost, "/mesh/backups/create", member.OnManager(h.Node, h.createSchedule)),
		wire.NewRoute(http.MethodDelete, "/mesh/backups/*", member.OnManager(h.Node, h.removeSchedule)),
		wire.NewRoute(get, "/mesh/volumes", member.OnManager(h.Node, h.listVolumes)), wire.NewRoute(get, NetPath+"volumes", h.volumeSizes),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/adopt", member.OnManager(h.Node, h.adoptVolumes)),
		wire.NewRoute(http.MethodPost, "/mesh/volumes/*/release", member.OnManager(h.Node, h.releaseVolume)),
		wire.NewRoute(get, "/mesh/tasks/*/explain", member.OnManager(h.Node, h.taskExplain)),
		wire.NewRoute(get, dashboardPath+"/live", member.Unsynced(h.Node, h.limited(h.dashboardLive))),
		wire.NewRoute(get, dashboardPath+"/activity", member.Unsynced(h.Node, h.limited(h.dashboardActivity))),
		wire.NewRoute(get, dashboardPath, h.dashboardFile), wire.NewRoute(get, dashboardPath+"/**", h.dashboardFile),
	}
}
