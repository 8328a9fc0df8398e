package lint

import (
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// place is a kind of object that has labels, as messages name it.
type place string

const (
	onService   place = "a service"
	onTask      place = "a container"
	onContainer place = "a container outside of a service"
	onNode      place = "a node"
	onEngine    place = "a Docker Engine"
	onCluster   place = "the cluster"
	onNetwork   place = "a network"
	onVolume    place = "a volume"
	onSecret    place = "a secret"
	onConfig    place = "a config"
)

// families begin the labels of services that continue with a name or number of the user's choice. The API refuses unknown settings of
// routes, and ports that are not published.
var families = []string{label.HTTP + ".", label.Publish + ".", label.Port}

// known lists the labels that meshd reads in each place. Of the family label.HTTP, it has the common ones, for suggestions.
var known = map[place][]string{
	onService: {
		label.Balance, label.Affinity, label.Locality, label.Weight, label.Eject, label.EjectFor, label.Publish, label.Ingress, label.Egress, label.Ranges,
		label.VIP, label.StableIP, label.DNSTTL, label.Fence, label.History, label.Reload, label.Rebalance, label.Volume,
		label.VolumeMove, label.VolumeRate, label.VolumeKeep, label.Backup, label.BackupKeep, label.BackupBefore, label.BackupMode, label.BackupMaxPause,
		label.BackupMayShrink,
		label.After, label.PreStart, label.Once, label.AllowFrom, label.AllowTo, label.Policy,
		label.Schedule, label.ScheduleTimezone, label.ScheduleConcurrency, label.ScheduleMissed, label.ScheduleHistory,
		label.HTTPHost, label.HTTPPath, label.HTTPPort, label.HTTPTLS, label.HTTPAuth, label.HTTPAllow, label.HTTPUsers, label.HTTPForwardAuth,
	},
	onTask:      {label.Privileged, label.Devices, label.EngineSocket, label.Files, label.OneOff},
	onContainer: {label.AllowFrom, label.AllowTo, label.Policy, netopt.Task}, // tools that copy a container also copy the last
	onVolume:    {label.Directory},
	onNetwork:   {label.Policy},
	onNode:      {label.NodeWeight, label.MaxAttachments, label.DiskFull, label.SSH},
	onEngine:    {label.Version, label.Capability, label.Networks, label.DiskFull, placement.LabelAllowed},
	onCluster: {
		label.HoldLevel, label.Encrypt, label.MaxTasks, label.MaxNodes, label.Volume, label.Restricted, label.VolumeMove, label.VolumeRate, label.VolumeKeep,
		label.ACME, label.ACMEEmail, label.ACMERoots, label.ACMEBinding, label.HTTPProxies, label.Traefik,
	},
}

// takes reports whether a label belongs in this place.
func (p place) takes(key string) bool {
	return slices.Contains(known[p], key) || p == onCluster && strings.HasPrefix(key, label.PolicyOfStack) ||
		p == onService && slices.ContainsFunc(families, func(f string) bool { return strings.HasPrefix(key, f) })
}
