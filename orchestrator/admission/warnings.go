package admission

import (
	"fmt"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// optionProfile is the only option of an external CA.
const optionProfile = "profile"

// SpecWarnings returns a warning for each setting of a swarm that has no effect. Docker's defaults give none, because clients
// send them back with each update.
func SpecWarnings(s swarm.Spec) (out []string) {
	raft := withDefaults(s).Raft
	for _, f := range []struct {
		name         string
		value, usual uint64
	}{
		{"SnapshotInterval (--snapshot-interval)", raft.SnapshotInterval, defaultSnapshotEvery},
		{"KeepOldSnapshots (--max-snapshots)", *raft.KeepOldSnapshots, defaultKeptSnapshots},
		{"LogEntriesForSlowFollowers", raft.LogEntriesForSlowFollowers, defaultSlowFollowers},
		{"ElectionTick", uint64(raft.ElectionTick), defaultElectionTick},
		{"HeartbeatTick", uint64(raft.HeartbeatTick), defaultHeartbeatTick},
	} {
		if f.value != f.usual {
			out = append(out, fmt.Sprintf("Raft.%s has no effect, because meshd has fixed settings for raft; set it back to %d", f.name, f.usual))
		}
	}
	for _, e := range s.CAConfig.ExternalCAs {
		if e == nil { // stored by an earlier version
			continue
		}
		for _, option := range slices.Sorted(maps.Keys(e.Options)) {
			if option != optionProfile {
				out = append(out, fmt.Sprintf("option %q of an external CA has no effect; only %s has one", option, optionProfile))
			}
		}
	}
	return out
}

// RecoveryWarnings returns warnings about the fields that have no effect together with ForceNewCluster.
func RecoveryWarnings(r swarm.InitRequest) (out []string) {
	pools, _ := addrPool(r)
	if len(pools) > 0 || r.DataPathPort != 0 || r.Availability != "" {
		out = append(out, "--force-new-cluster keeps the address pools, the data path port and this node's availability, and ignores new ones")
	}
	if r.AdvertiseAddr == "" && r.DataPathAddr != "" {
		out = append(out, "--force-new-cluster ignores --data-path-addr without --advertise-addr")
	}
	return out
}
