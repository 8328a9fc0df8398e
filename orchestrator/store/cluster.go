package store

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// ClusterID is the key of the only Cluster object.
const ClusterID = "default"

// Cluster contains the settings and secrets of the cluster. There is exactly one.
type Cluster struct {
	swarm.Swarm
	// RootCert and RootKey are the cluster's CA in PEM. Only managers have the key. It is empty
	// if an external CA signs the certificates.
	RootCert []byte
	RootKey  []byte
	// NextRoot replaces the root once all nodes have certificates from it.
	NextRoot *NextRoot `json:",omitempty"`
	// Cross is a certificate that connects the previous root to the current one, or the current
	// root to the next.
	Cross []byte `json:",omitempty"`
	// Level is the level of the cluster. Zero means Oldest; use View.Level.
	Level Level `json:",omitempty"`
	// BlockedNodes contains removed nodes until they are migrated (oldform.go). View.Blocked checks all.
	BlockedNodes map[string]time.Time `json:",omitempty"`
	// UnlockKey is the key that managers need to start (certs.UnlockKey). It is empty if
	// autolock is off.
	UnlockKey string `json:",omitempty"`
	// Delegated lists the stacks to which a deployer has ever been limited.
	Delegated []string `json:",omitempty"`
	// LastVNI is the last VXLAN network identifier that was allocated. Released ones are not
	// reused until the end of the range was reached.
	LastVNI uint32
	// GossipKeys encrypt the gossip between nodes, newest first. Only members get them, and the
	// oldest ones are removed.
	GossipKeys []GossipKey `json:",omitempty"`
	// KeyEpoch is the number of WireGuard key rotations, and KeyEpochSince the time of the last
	// one. KeyLife is the time between rotations; zero means the default.
	KeyEpoch      uint64        `json:",omitempty"`
	KeyEpochSince time.Time     `json:",omitzero"`
	KeyLife       time.Duration `json:",omitempty"`
	// GossipPort and WireGuardPort are the ports of all nodes, beside DataPathPort. They are zero in old clusters, where
	// each node's configuration has them.
	GossipPort    uint16 `json:",omitempty"`
	WireGuardPort uint16 `json:",omitempty"`
	// PinsVolumes makes "pinned" the default of label.Volume. All clusters have it from level 5 on.
	PinsVolumes bool `json:",omitempty"` // patches store this name and ignore tags, so it cannot change
	// LimitsLogs gives label.LogLimit a default. All clusters have it from level 5 on.
	LimitsLogs bool `json:",omitempty"`
	// ClosedByDefault turns on the defaults of level 5 for firewalls, host names and Docker's socket. An upgraded cluster gets it once
	// its OldPorts are recorded.
	ClosedByDefault bool `json:",omitempty"`
	// RestrictsMetadata makes "restricted" the default of label.Metadata. Only clusters that were created at level 5 or later have it.
	RestrictsMetadata bool `json:",omitempty"`
	// HeartbeatSet tells a heartbeat period of five seconds in the spec from Docker's default, which meshd does not use.
	HeartbeatSet bool `json:",omitempty"`
	// Backups are the regular backups.
	Backups []BackupSchedule `json:",omitempty"`
	// BackupTarget is where volumes are backed up, or nil.
	BackupTarget *BackupTarget `json:",omitempty"`
	// FormerTargets are the places of the last targets that had backups when the cluster left them.
	FormerTargets []string `json:",omitempty"`
	// Restored is when the cluster was restored from a backup, or zero if it was not.
	Restored time.Time `json:",omitzero"`
	// API is the port for users.
	API API `json:",omitzero"`
}

// LogLimit returns the value of label.LogLimit, its default, or "" until the leader has migrated an old cluster.
func (c *Cluster) LogLimit() string {
	if value := label.Value(c.Spec.Labels, label.LogLimit); value != "" || !c.LimitsLogs {
		return value
	}
	return label.DefaultLogLimit
}

// Metadata returns the value of label.Metadata, its default, or "" if the owner of an upgraded cluster has yet to choose.
func (c *Cluster) Metadata() string {
	if value := c.Spec.Labels[label.Metadata]; value != "" || !c.RestrictsMetadata {
		return value
	}
	return label.MetadataRestricted
}

// API has the settings of the managers' port for users.
type API struct {
	// Port is zero while it is off.
	Port uint16 `json:",omitempty"`
	// Names are further DNS names and addresses in the managers' certificates.
	Names []string `json:",omitempty"`
	// Cert and Key are the users' CA in PEM. Nodes do not trust it.
	Cert, Key []byte `json:",omitempty"`
}

// Kind implements Object.
func (*Cluster) Kind() Kind { return KindCluster }

// Key implements Object.
func (*Cluster) Key() string         { return ClusterID }
func (o *Cluster) meta() *swarm.Meta { return &o.Meta }
func (o *Cluster) clone() Object     { c := *o; return &c }

// NextRoot is the certificate and the key of the CA that the cluster is changing to, in PEM.
type NextRoot struct {
	Cert []byte
	Key  []byte `json:",omitempty"`
}

// Values of label.Encrypt.
const (
	EncryptAll   = "all"
	EncryptOptIn = "opt-in" // the default
)

// EncryptsAll reports whether new networks are encrypted by default.
func (o *Cluster) EncryptsAll() bool { return o.Spec.Labels[label.Encrypt] == EncryptAll }

// Encryption returns what nodes must agree on to encrypt.
func (o *Cluster) Encryption() protocol.Encryption {
	trusted, _ := label.ParseTrusted(o.Spec.Labels[label.Trusted]) // an invalid value trusts nothing
	return protocol.Encryption{Epoch: o.KeyEpoch, Pairs: pairsFor08, Trusted: trusted}
}

// SigningRoot returns the root that currently signs node certificates.
func (o *Cluster) SigningRoot() NextRoot {
	if o.NextRoot != nil {
		return *o.NextRoot
	}
	return NextRoot{Cert: o.RootCert, Key: o.RootKey}
}

// GossipKey is a key for the gossip between nodes.
type GossipKey struct {
	// Key is 32 random bytes.
	Key []byte
	// Since is when the key was created or, if it is InUse, when its use began.
	Since time.Time
	// InUse is set once nodes may encrypt with this key. They use the newest key that is InUse
	// to encrypt, and all keys to decrypt.
	InUse bool
}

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
