package store

import "time"

const (
	// DefaultHeartbeat is the heartbeat period of nodes unless the administrator has set one.
	DefaultHeartbeat = time.Second
	// DockerHeartbeat is in the spec of a cluster in that case. It is Docker's default.
	DockerHeartbeat = 5 * time.Second
)

// Heartbeat returns the heartbeat period that is in effect. A node is down after three periods without a heartbeat. o may be nil.
func (o *Cluster) Heartbeat() time.Duration {
	if o == nil {
		return DefaultHeartbeat
	}
	if period := o.Spec.Dispatcher.HeartbeatPeriod; period > 0 && (period != DockerHeartbeat || o.HeartbeatSet) {
		return period
	}
	return DefaultHeartbeat
}
