package label

import (
	"fmt"
	"time"
)

var (
	services  = section{"services", OnService}
	balancing = section{"load balancing", OnService}
	policy    = section{"network policy", OnService}
	elastic   = section{"sleep and scale", OnService}
	jobs      = section{"scheduled jobs", OnService}
)

// Labels of services.
var (
	Reload = services.declare("mesh.reload", "=SIGHUP", Label{Parser: "spec"},
		"Tasks get changed secrets and configs with this signal, without a restart.")
	UpdateErrors = services.declare("mesh.update.errors", "=rollback",
		Label{Check: switchOr(ErrorsRollback, "pause", ErrorsWarn), spelling: &spelling{off: ErrorsOff}},
		"What follows if new tasks fail more requests than old ones: `rollback`, `pause`, `warn` or `off`.")
	Rebalance = services.declare("mesh.rebalance", "=auto", Label{Check: switchOr("auto"), spelling: &spelling{on: "auto", off: "off"}},
		"Moves tasks to emptier nodes. With `off`, replicas do not return to a node that is back either.")
	After = services.declare("mesh.after", "=db,migrate:completed", Label{Parser: "order"},
		"A new version waits until these services are `started`, `healthy` (default) or `completed`. `:optional` may follow.")
	PreStart = services.declare("mesh.pre-start", "=./app migrate", Label{Parser: "order", private: true}, // It may contain a password. The task that runs it has this label with the number of the step.
		"Runs once before a new version starts.")
	Once = services.declare("mesh.once", "=true", Label{Parser: "order", spelling: trueFalse},
		"Runs the tasks to completion, once per version.")
	Fence = services.declare("mesh.fence", "=true", Label{Check: switchOr(), spelling: trueFalse},
		"Runs at most one copy of each replica. Tasks stop without a quorum.")
	History = services.declare("mesh.history", "=36h", Label{Parser: "reaper"}, "Removes exited tasks and their logs after this time, except each replica's newest.")
	VIP     = services.declare("mesh.vip", "=10.107.0.50", Label{Parser: "allocator"},
		"A fixed virtual IP. For several networks, write `front=10.107.0.50,back=10.108.0.50`.")
	Ranges = services.declare("mesh.ranges", "=10.8.0.0/24", Label{Parser: "ranges"},
		"Tasks may route or use these addresses. Name networks as in `mesh.vip`.")
	StableIP = services.declare("mesh.stable-ip", "=true", Label{Parser: "allocator", spelling: goBool},
		"Each replica keeps its addresses. Updates must be `stop-first`.")
	DNSTTL = services.declare("mesh.dns.ttl", "=30", Label{Valid: validTTL}, "How many seconds clients may cache DNS answers (default 5).")
	Port   = services.declare("mesh.port.", "metrics=9090", Label{Valid: validPort}, "Names a port for SRV records. `/udp` may follow.")
)

// Labels of services for their volumes.
var (
	Volume = services.declare("mesh.volume", "=anywhere", Label{Parser: "volumes", On: []Place{OnCluster}},
		"`pinned` tasks wait for their volume's node. `anywhere` lets them start empty elsewhere. `shared` allows several writers.")
	VolumeMove = services.declare("mesh.volume.move", "=false", Label{Parser: "volumes", On: []Place{OnCluster}, spelling: trueFalse},
		"Whether volumes follow a task that must leave its node.")
	VolumeRate = services.declare("mesh.volume.rate", "=100MB", Label{Parser: "volumes", On: []Place{OnCluster}},
		"Bytes per second for copying a volume. `0` means no limit.")
	VolumeKeep = services.declare("mesh.volume.keep", "=24h", Label{Parser: "volumes", On: []Place{OnCluster}},
		"How long the old copy stays after a move.")
	Backup = services.declare("mesh.backup", "=@daily", Label{Parser: "schedule", spelling: &spelling{on: "@daily", off: "off"}},
		"When volumes are backed up, written like `mesh.schedule`, or `off`. This is the default for pinned volumes.")
	BackupKeep = services.declare("mesh.backup.keep", "=1d,daily=7,weekly=4,monthly=6", Label{Parser: "schedule"},
		"Which backups are kept. This is the default.")
	BackupBefore = services.declare("mesh.backup.before", "=./dump.sh", Label{}, "Runs in the task's shell before each backup.")
	BackupMode   = services.declare("mesh.backup.mode", "=pause", Label{Parser: "schedule"},
		"How the last pass treats the task: `pause`, `stop` or `live`.")
	BackupMaxPause  = services.declare("mesh.backup.max-pause", "=1m", Label{Parser: "schedule"}, "A backup fails if it needs a longer pause.")
	BackupMayShrink = services.declare("mesh.backup.may-shrink", "=true", Label{Parser: "schedule", spelling: goBool},
		"Accepts a backup much smaller than the last.")
)

// Labels of services for published ports and load balancing.
var (
	Egress = balancing.declare("mesh.egress", "=192.0.2.10", Label{Parser: "egress", allNodes: true}, // Any node may become the gateway.
		"Outgoing connections come from this floating IP or node.")
	Publish = balancing.declare("mesh.publish", "=eth1,192.168.0.0/16", Label{Parser: "plan"},
		"Publishes ports and routes only on these interfaces and addresses. `mesh.publish.8080` restricts one port.")
	Ingress = balancing.declare("mesh.ingress", "=local", Label{Check: emptyOr("mesh", "prefer", "local", "dsr")},
		"`local` uses only tasks on the node that the client calls, and `prefer` tries them first. `dsr` enables direct server return.")
	Primary = balancing.declare("mesh.primary", "=http://:8008/primary", Label{Parser: "primary", private: true},
		"Clients reach only the task that passes this check: a URL without a host, or a command.")
	Balance = balancing.declare("mesh.lb", "=rr", Label{Parser: "plan"},
		"`random2` (default: the less busy of two random tasks), `rr` (round robin), `leastconn` or `maglev` (consistent hashing). "+
			"Published UDP ports use a hash by default.")
	Protocol = balancing.declare(protocolKey, "=8080/http,50051/grpc", Label{Check: checkProtocols},
		"Balances and measures each request that other services send to these ports.")
	Affinity = balancing.declare("mesh.lb.affinity", "=10m", Label{Parser: "plan"},
		"Each node keeps a client on one task until it has not connected for this long. "+
			"Beyond 65,536 clients, it chooses by their addresses and reports a problem.")
	Locality = balancing.declare("mesh.lb.locality", "=node", Label{Check: checkLocality},
		"Prefers tasks on the node where a connection starts or enters. `node.labels.zone` prefers nodes with the same value of that label.")
	Eject = balancing.declare("mesh.lb.eject", "=5/30s", Label{Parser: "plan", spelling: &spelling{off: "off", amount: true}},
		"Ejects a task after 5 consecutive failures within 30 seconds (default). `off` never does.")
	EjectFor = balancing.declare("mesh.lb.eject.for", "=10s/5m", Label{Parser: "plan"}, "The first and the longest ejection. This is the default.")
	Weight   = balancing.declare("mesh.lb.weight", "=node.labels.tier:big=4,*=1", Label{Parser: "plan"},
		"Weights from 0 to 256, by node label or `node.hostname`. `even` turns weights off.")
)

// Labels of network policy. Defaults and the rules of other services also decide whether a task needs capability.NetworkPolicy, so the
// scheduler asks netpolicy.Demand.
var (
	AllowFrom = policy.declare("mesh.allow.from", "=web:5432,stack/ops", Label{Parser: "netpolicy", On: []Place{OnContainer}},
		"Only these peers may connect to the tasks.")
	AllowTo = policy.declare("mesh.allow.to", "=db,api.example.com:443", Label{Parser: "netpolicy", On: []Place{OnContainer}},
		"The tasks may connect only to these peers.")
	Policy = policy.declare("mesh.policy", "=deny", Label{Parser: "netpolicy", On: []Place{OnContainer, OnNetwork}},
		"`deny` also closes a direction without rules. `audit` only records what `deny` would refuse. `allow` ignores the defaults of stacks and networks.")
)

// Labels of services that follow their load.
var (
	Idle        = elastic.declare("mesh.idle", "=15m", Label{Parser: "elastic"}, "Stops the tasks after this time without use. The next connection starts them.")
	IdleWait    = elastic.declare("mesh.idle.wait", "=1m", Label{Parser: "elastic"}, "How long a client waits for that start (default 30s, at most 2m).")
	Scale       = elastic.declare("mesh.scale", "=1..10", Label{Parser: "elastic"}, "The number of replicas follows the load within this range.")
	ScaleTarget = elastic.declare("mesh.scale.target", "=requests:20", Label{Parser: "elastic"},
		"The load for each task: `requests` or `connections` at a time, or `cpu` in cores.")
)

// Labels of scheduled jobs.
var (
	Schedule = jobs.declare("mesh.schedule", "=@daily", Label{Parser: "cron"},
		"Five cron fields, `@hourly`, `@daily`, `@weekly`, `@monthly`, `@yearly` or `@every 90s`.")
	ScheduleTimezone    = jobs.declare("mesh.schedule.timezone", "=Europe/Berlin", Label{Parser: "cron"}, "The schedule's time zone (default UTC).")
	ScheduleConcurrency = jobs.declare("mesh.schedule.concurrency", "=allow", Label{Parser: "cron"},
		"If runs overlap, `forbid` (default) skips the new one, `replace` stops the old one, and `allow` runs both.")
	ScheduleMissed = jobs.declare("mesh.schedule.missed", "=skip", Label{Parser: "cron"},
		"Skips runs that were missed without a leader. `run` (default) catches up once.")
	ScheduleHistory = jobs.declare("mesh.schedule.history", "=3", Label{Parser: "cron"}, "How many past runs keep their tasks.")
	Timeout         = jobs.declare("mesh.timeout", "=2h", Label{Check: checkTimeLimit},
		"A task of a job that runs for longer is stopped, and has failed. The job needs no schedule.")
)

func checkTimeLimit(key, value string) error {
	if d, err := time.ParseDuration(value); err != nil || d < time.Second {
		return fmt.Errorf("label %s=%s: must be at least 1s, with the unit s, m or h", key, value)
	}
	return nil
}

// TimeLimit returns the value of Timeout, or zero if there is none.
func TimeLimit(labels map[string]string) time.Duration {
	d, _ := time.ParseDuration(labels[Timeout]) // the API has checked it
	return d
}

// Values of the label UpdateErrors.
const (
	ErrorsRollback = "rollback"
	ErrorsWarn     = "warn"
	ErrorsOff      = "off"
)
