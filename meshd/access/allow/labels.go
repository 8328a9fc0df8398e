package allow

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// labelTable has the decisions for labels that begin with "mesh." or "com.docker.". They mean the same as in fieldTable. A label that
// is kept may only have the value that an admin has given it.
var labelTable = map[label.Place]struct{ free, checked, kept, admins []string }{
	label.OnService: {
		free: []string{
			"com.docker.stack.image", label.Reload, label.Rebalance, label.Once, label.Fence, label.History, label.StableIP, label.DNSTTL, label.Port,
			label.Volume, label.VolumeMove, label.VolumeKeep, label.BackupBefore, label.BackupMode, label.BackupMaxPause, label.BackupMayShrink,
			label.Publish, label.Ingress, label.Balance, label.Affinity, label.Locality, label.Eject, label.EjectFor, label.Weight,
			label.Protocol, label.UpdateErrors, label.AllowFrom, label.ScheduleTimezone, label.ScheduleMissed, label.ScheduleHistory,
			label.Timeout, label.Primary,
			label.Idle, label.IdleWait, label.Scale, label.ScaleTarget, label.DataNode, label.ImageFacts, label.Stopped, label.Restarted,
			label.HTTPPath, label.HTTPMatch, label.HTTPStrip, label.HTTPPort, label.HTTPProtocol, label.HTTPTLS, label.HTTPUsers, label.HTTPAllow,
			label.HTTPForwardAuthHeaders, label.HTTPPublish, label.HTTPBlock, label.HTTPMaxBody, label.HTTPTimeout, label.HTTPRate,
			label.HTTPCompress, label.HTTPSticky, label.HTTPWeight, label.HTTPHealth, label.HTTPRedirect, label.HTTPRedirectRegex,
			label.HTTPRewrite, label.HTTPAddPrefix, label.HTTPHeader, label.HTTPRequestHeader, label.HTTPRemoveHeaders,
			label.HTTPRemoveRequestHeaders, label.HTTPTaskName, label.HTTPTaskVerify,
		},
		checked: []string{
			label.After, label.PreStart, label.VIP, label.Backup, label.BackupKeep, label.AllowTo, label.Policy, label.Schedule,
			label.ScheduleConcurrency, label.HTTPHost, label.HTTPWWW, label.HTTPCertificate, label.HTTPAuth, label.HTTPClientCA,
			label.HTTPTaskCA, label.HTTPForwardAuth, label.HTTPAuthServer,
		},
		kept:   []string{label.VolumeRate, label.InPlace, label.HTTPDNS}, // the secret for DNS names a server that managers call
		admins: []string{label.Ranges, label.Egress},
	},
	label.OnTask: {
		free:    []string{label.Files, label.Compose, label.Expose, label.Eth0},
		kept:    []string{label.ContainerName}, // an admin's "docker exec" goes to that name
		checked: []string{label.API, label.OneOff, label.PreStart},
		admins:  []string{label.Privileged, label.Devices, label.EngineSocket, label.Role, label.RoleCheck},
	},
	label.OnVolume:  {free: []string{label.Directory}},
	label.OnNetwork: {free: []string{label.Policy}, admins: []string{label.EngineNetwork}}, // the strictest default applies
}

// The shortest intervals of schedules.
const (
	minJobInterval    = time.Minute
	minBackupInterval = 15 * time.Minute
)

// declared returns the name under which labelTable has a key, without the parts that users choose.
func declared(key string) string {
	switch parts := strings.Split(key, "."); {
	case strings.HasPrefix(key, label.Port):
		return label.Port
	case strings.HasPrefix(key, label.Publish+"."):
		return label.Publish
	case !strings.HasPrefix(key, label.HTTP+".") || len(parts) == 3:
		return key
	case among(label.HTTP+"."+parts[2], label.HTTPHeader+" "+label.HTTPRequestHeader):
		return label.HTTP + "." + parts[2]
	default:
		return label.HTTP + "." + parts[3]
	}
}

func (c *check) labels(on label.Place, labels, before map[string]string) {
	row := labelTable[on]
	for key, value := range labels {
		name, lower := declared(key), strings.ToLower(key)
		old, had := before[key]
		switch same := had && old == value; {
		case !strings.HasPrefix(lower, "mesh.") && !strings.HasPrefix(lower, "com.docker."):
		case key == store.StackLabel && value == c.stack, key == label.ContainerName && strings.HasPrefix(value+"-", c.stack+"-"):
		case slices.Contains(row.free, name), slices.Contains(row.kept, name) && same:
		case slices.Contains(row.checked, name) && on == label.OnService:
			if !same {
				c.serviceLabel(key, value)
			}
		case slices.Contains(row.checked, name) && (key == label.API && value == string(access.Viewer) || key != label.API && (c.hook || c.stored)):
		case strings.HasPrefix(lower, "mesh.") && on.Find(name) == nil:
			c.refuse("%.80q is not a label of %s", key, on)
		default:
			c.forAdmins("label %.80q of %s", key, on)
		}
	}
	// Traefik's routers and middlewares have one namespace, and removing a single label can widen a rule.
	is, was := forTraefik(labels), forTraefik(before)
	if is[traefikEnable] == "false" {
		delete(is, traefikEnable)
		delete(was, traefikEnable)
	}
	if len(is) > 0 && !maps.Equal(is, was) {
		c.refuse("changing the labels traefik.* of %s needs the role admin: use %s instead", on, label.HTTPHost)
	}
}

const traefikEnable = "traefik.enable"

func forTraefik(labels map[string]string) map[string]string {
	labels = maps.Clone(labels)
	maps.DeleteFunc(labels, func(key, _ string) bool { return !strings.HasPrefix(strings.ToLower(key), "traefik.") })
	return labels
}

// serviceLabel checks a new value. The labels of routes, policy, hooks, volumes and limits are checked with those.
func (c *check) serviceLabel(key, value string) {
	switch key {
	case label.Schedule:
		c.interval(key, value, minJobInterval)
	case label.Backup:
		if !label.IsOff(value) {
			c.interval(key, value, minBackupInterval)
		}
	case label.VIP:
		c.virtualIPs(value)
	case label.After: // it would wait for ever; see store.Confined
		for _, d := range order.Dependencies(c.service) {
			if s := d.Find(c.service, c.v.ServiceByName); s != nil && !c.owns(s) {
				c.refuse("label %s: service %s not found in stack %s", key, d.Name, c.stack)
			}
		}
	}
}

func (c *check) interval(key, value string, least time.Duration) {
	next, err := cron.Times(key, value)
	if err != nil {
		c.refuse("%v", err)
		return
	}
	at := next(time.Now())
	for range time.Hour/least + 1 { // the minutes of a schedule are the same in each hour
		last := at
		if at = next(at); at.After(last) && at.Sub(last) < least {
			c.forAdmins("label %s with an interval below %v", key, least)
		}
	}
}

func (c *check) policy(s *swarm.ServiceSpec) {
	if text, found := s.Labels[label.Policy]; found {
		own, _ := netpolicy.ParseMode(text) // the API refuses invalid labels
		if mode, origin := (netpolicy.Subject{Stack: c.stack, Networks: s.TaskTemplate.Networks}).Mode(c.v); own < mode {
			c.forAdmins("label %s=%s, which lifts the default of %s,", label.Policy, own, origin)
		}
	}
	rules, _ := policy.ParseTo(s.Labels[label.AllowTo])
	for _, r := range rules {
		metadata := netpolicy.RestrictsMetadata(c.v) && r.Peer.Range.IsSingleIP() && policy.IsMetadata(r.Peer.Range.Addr())
		if r.Peer.Kind == policy.Range && c.restricted(r.Peer.Range) || metadata {
			c.forAdmins("label %s with the restricted range %s", label.AllowTo, r.Peer.Range)
		}
	}
}
