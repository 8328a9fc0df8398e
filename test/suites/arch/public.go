// Package arch checks which folders may import which, and in which folders each kernel interface and large library may be used. See
// docs/architecture.md.
package arch

import "strings"

// PublicPackages returns the packages that other modules may import.
func PublicPackages() []string {
	return []string{
		"meshd", "certs", "dns", "dns/ebpf", "ipvs", "ipvs/ebpf", "ipvs/lvs", "ipvs/nat",
		"overlay", "overlay/attach", "overlay/attach/netopt", "overlay/wireguard",
	}
}

// Exempt returns the members by which the daemon's own parts call each other. A program that runs a daemon needs none of them. They stay
// exported for compatibility, but to declare their types public would freeze the whole control plane.
func Exempt() []string {
	return strings.Fields(`
		meshd.Daemon.Attach meshd.Daemon.Examine meshd.Daemon.Examiner meshd.Daemon.Manager meshd.Daemon.Membership
		meshd.Daemon.Node meshd.Daemon.Observe meshd.Daemon.Ports meshd.Daemon.Restore meshd.Daemon.Status
		meshd.Daemon.TryContainer meshd.Standalone.AsLeader meshd.Standalone.ClusterStats meshd.Standalone.Journal
		meshd.Standalone.Vault meshd.Standalone.VolumeProgress meshd.Daemon.Reconnect meshd.Standalone.Located meshd.Standalone.Replay
		meshd.Standalone.Lags meshd.Standalone.Members meshd.Standalone.Probe meshd.Standalone.Propose meshd.Standalone.Stats
		meshd.Standalone.Enforcement meshd.Standalone.Revocations meshd.Standalone.Store meshd.Standalone.Watched meshd.Standalone.Without`)
}
