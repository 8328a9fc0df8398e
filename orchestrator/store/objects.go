package store

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// Kind is the kind of an object. The values are stored in the raft log and must not change.
type Kind string

// Kinds of objects. Each has a row in kinds.go.
const (
	KindCluster Kind = "cluster"
	KindNode    Kind = "node"
	KindService Kind = "service"
	KindSpec    Kind = "spec"
	KindTask    Kind = "task"
	KindNetwork Kind = "network"
	KindSecret  Kind = "secret"
	KindConfig  Kind = "config"
	KindFile    Kind = "file"
	KindBlock   Kind = "block"
	KindVolume  Kind = "volume"
)

// Object is an object of the store. Stored objects are never modified.
type Object interface {
	Kind() Kind
	Key() string
	meta() *swarm.Meta
	clone() Object
}

// Version returns the raft index of the object's last change, or zero if the object was never
// stored.
func Version(o Object) uint64 { return o.meta().Version.Index }

// UpdatedAt returns the time of the object's last change.
func UpdatedAt(o Object) time.Time { return o.meta().UpdatedAt }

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
	// Level is the level of the cluster. It is zero in clusters of LevelFirst; use View.Level.
	Level Level `json:",omitempty"`
	// BlockedNodes contains some of the removed nodes below LevelKinds (oldform.go). View.Blocked checks all.
	BlockedNodes map[string]time.Time `json:",omitempty"`
	// UnlockKey is the key that managers need to start (certs.UnlockKey). It is empty if
	// autolock is off.
	UnlockKey string `json:",omitempty"`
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
	// GossipPort and WireGuardPort are the ports of all nodes, beside DataPathPort. They are zero in clusters of earlier versions, where
	// each node's configuration has them.
	GossipPort    uint16 `json:",omitempty"`
	WireGuardPort uint16 `json:",omitempty"`
	// PinsVolumes makes "pinned" the default of label.Volume. It is not set in clusters of earlier versions until they switch.
	PinsVolumes bool `json:",omitempty"`
	// HeartbeatSet tells a heartbeat period of five seconds in the spec from Docker's default, which meshd does not use.
	HeartbeatSet bool `json:",omitempty"`
	// Backups are the regular backups.
	Backups []BackupSchedule `json:",omitempty"`
	// BackupTarget is where volumes are backed up, or nil. It needs LevelKinds.
	BackupTarget *BackupTarget `json:",omitempty"`
	// FormerTargets are the places of the last targets that had backups when the cluster left them.
	FormerTargets []string `json:",omitempty"`
	// Restored is when the cluster was restored from a backup, or zero if it was not.
	Restored time.Time `json:",omitzero"`
}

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

// Node is a node of the cluster.
type Node struct {
	swarm.Node
	// DataAddr is the address that peers send overlay traffic to.
	DataAddr netip.Addr
	// AddrConfirmed is set if the node connected to a manager from DataAddr. Other nodes that connect
	// from there do not get the address while this one is up.
	AddrConfirmed bool `json:",omitempty"`
	// Source is the address that the node last connected to another manager from, if that is not DataAddr. Firewalls must accept it.
	Source netip.Addr `json:",omitzero"`
	// Direct reports whether the node accepts overlay packets without encapsulation.
	Direct bool
	// Keys are the node's public keys for encrypted packets, newest first. The node creates
	// them.
	Keys []EncryptionKey `json:",omitempty"`
	// Stopping is set while the node's machine is shutting down, and until the node opens a
	// session after its next start. No tasks run on the node in the meantime.
	Stopping bool `json:",omitempty"`
	// Entry is set while the node holds a floating address that another node could take. A drain leaves its tasks alone until the address
	// has moved, because clients may reach only those.
	Entry bool `json:",omitempty"`
}

// SetSource records the address that the node has connected from. It ignores the zero value.
func (n *Node) SetSource(a netip.Addr) {
	switch {
	case a == n.DataAddr:
		n.Source = netip.Addr{}
	case a.IsValid():
		n.Source = a
	}
}

// EncryptionKey is a public WireGuard key of a node.
type EncryptionKey struct {
	// Epoch is the KeyEpoch of the cluster that the key was created for.
	Epoch uint64
	Key   []byte
	// Port is the UDP port for packets that are encrypted with this key.
	Port uint16
}

// Service is a service that a user has created.
type Service struct {
	swarm.Service
	// SpecVersion is the number of the Spec for new tasks of this service. After a rollback there
	// are Specs with higher numbers.
	SpecVersion uint64
	// UpdateVersion is the SpecVersion that UpdateStatus belongs to.
	UpdateVersion uint64 `json:",omitempty"`
	// Hold is set while no task of SpecVersion may start. It needs LevelKinds.
	Hold *Hold `json:",omitempty"`
	// FileChanges has the Versions.Changes of the service's secrets and configs at its last update, by ID. It outlasts a rollback, so that
	// the leader rolls out each change once.
	FileChanges map[string]uint64 `json:",omitempty"`
	// SentIn is the ID of the last deploy of its stack that had the service, or "" if that is unknown.
	SentIn string `json:",omitempty"`
	// Succeeds has the IDs of the services whose data a deploy has given to this one (package renames).
	Succeeds []string `json:",omitempty"`
	// Schedule is set for scheduled jobs.
	Schedule *Schedule `json:",omitempty"`
}

// Schedule is the state of a scheduled job.
type Schedule struct {
	// Since is the time of the last scheduled run that was started or skipped.
	Since time.Time
	// Skipped is the number of runs that were skipped since the schedule was set.
	Skipped uint64 `json:",omitempty"`
}

// Spec is an immutable version of a service's task template. Tasks refer to it, so that 10,000
// tasks of a service do not store the template 10,000 times.
type Spec struct {
	swarm.Meta
	ServiceID string
	Number    uint64
	Template  swarm.TaskSpec
	// Hook is set if this is not a version of the service, but the template of a pre-start hook or a one-off command.
	Hook bool `json:",omitempty"`
	// Base is the first version from which this one differs only in the data of secrets and configs, or zero.
	Base uint64 `json:",omitempty"`
	// RegistryAuth is the encoded X-Registry-Auth header to pull the image with.
	RegistryAuth string `json:",omitempty"`
}

// SpecKey returns the key of a version of a service's task template.
func SpecKey(serviceID string, number uint64) string {
	return fmt.Sprintf("%s.%d", serviceID, number)
}

// Task is a run of a service's container. In the store its swarm.Task.Spec is empty (see Spec),
// and NetworksAttachments contain only the IDs of the networks. View.JoinTask adds both.
//
// A task without a service is an attachment: a container that a user has connected to cluster
// networks. It has its own spec with a NetworkAttachmentSpec and the networks, and the name of
// the container. When the container is stopped, the state of the task returns from running to
// starting.
type Task struct {
	swarm.Task
	SpecVersion uint64
	// Wanted are the addresses that an attachment requests.
	Wanted []netip.Addr `json:",omitempty"`
	// Beside is set if the container of an attachment needs the DNS server of its engine.
	Beside bool `json:",omitempty"`
	// WayOut is set if one of these networks provides a gateway for the container.
	WayOut bool `json:",omitempty"`
	// Restarts is the number of times that a task of this slot was replaced after it had ended
	// by itself, and RestartedAt are the times. They are only recorded if the restart policy
	// limits the attempts, and are reset when SpecVersion changes.
	Restarts    uint64      `json:",omitempty"`
	RestartedAt []time.Time `json:",omitempty"`
	// MovesTo is a node with fewer tasks that has room for this one. The task will be replaced,
	// and its replacement runs there if that is still possible.
	MovesTo string `json:",omitempty"`
	// Stranded is set while the task's node is down and no successor has started. The task continues if the node returns. Returned is when
	// the leader noticed that, or zero.
	Stranded bool      `json:",omitempty"`
	Returned time.Time `json:",omitzero"`
	// Standby is set if the task only shows whether another can be replaced. It gets no addresses and never starts. PreparedOn is the
	// node of the standby task that came before this one.
	Standby    bool   `json:",omitempty"`
	PreparedOn string `json:",omitempty"`
	// Replaces is the ID of the task that ran in the slot when this one was created. InPlace lets this one have its ports and resources.
	Replaces string `json:",omitempty"`
	InPlace  bool   `json:",omitempty"`
	// AheadOf is the ID of the operation that brings the task's volumes to its node. It is cleared when the task is told to start.
	AheadOf string `json:",omitempty"`
	// HeldBy is the ID of the operation on volumes for which the task was stopped. Its successor has its node in Resumes.
	HeldBy  string `json:",omitempty"`
	Resumes string `json:",omitempty"`
	// OneOff is set if the task runs a one-off command.
	OneOff *OneOff `json:",omitempty"`
	// Reload is the last reload of the task, or nil.
	Reload *Reload `json:",omitempty"`
	// Exposed are the TCP ports that the image names. The HTTP entry leads requests there.
	Exposed []uint16 `json:",omitempty"`
	// Fenced is set if the task cannot run without a lease (package fence). Lease is the name of the lease
	// once it was granted; see tasklife.Leased.
	Fenced bool   `json:",omitempty"`
	Lease  string `json:",omitempty"`
}

// Attached reports whether the task is an attachment.
func (o *Task) Attached() bool { return o.Spec.NetworkAttachmentSpec != nil }

// Secret is data that is only available to the tasks that use it.
type Secret struct {
	swarm.Secret
	Versions Versions `json:",omitzero"`
}

// Config is data that tasks mount as a file.
type Config struct {
	swarm.Config
	Versions Versions `json:",omitzero"`
}

// Kind implements Object.
func (*Cluster) Kind() Kind { return KindCluster }

// Key implements Object.
func (*Cluster) Key() string         { return ClusterID }
func (o *Cluster) meta() *swarm.Meta { return &o.Meta }
func (o *Cluster) clone() Object     { c := *o; return &c }

// Kind implements Object.
func (*Node) Kind() Kind { return KindNode }

// Key implements Object.
func (o *Node) Key() string       { return o.ID }
func (o *Node) meta() *swarm.Meta { return &o.Meta }
func (o *Node) clone() Object     { c := *o; return &c }

// takenMark is appended to the hostname in a node's description if another node had the name
// first, so that clients show it. Hostnames never contain a space.
const takenMark = " (name taken)"

// Hostname returns the hostname that the node reports.
func (o *Node) Hostname() string { return strings.TrimSuffix(o.Description.Hostname, takenMark) }

// HostnameTaken reports whether another node had this hostname first. Constraints on the
// hostname then match only the other node.
func (o *Node) HostnameTaken() bool { return strings.HasSuffix(o.Description.Hostname, takenMark) }

// MarkHostname returns the hostname for the description of a node whose name is taken.
func MarkHostname(name string) string { return strings.TrimSuffix(name, takenMark) + takenMark }

// Kind implements Object.
func (*Service) Kind() Kind { return KindService }

// Key implements Object.
func (o *Service) Key() string       { return o.ID }
func (o *Service) meta() *swarm.Meta { return &o.Meta }
func (o *Service) clone() Object     { c := *o; return &c }

// Kind implements Object.
func (*Spec) Kind() Kind { return KindSpec }

// Key implements Object.
func (o *Spec) Key() string       { return SpecKey(o.ServiceID, o.Number) }
func (o *Spec) meta() *swarm.Meta { return &o.Meta }
func (o *Spec) clone() Object     { c := *o; return &c }

// Kind implements Object.
func (*Task) Kind() Kind { return KindTask }

// Key implements Object.
func (o *Task) Key() string       { return o.ID }
func (o *Task) meta() *swarm.Meta { return &o.Meta }
func (o *Task) clone() Object     { c := *o; return &c }

// Kind implements Object.
func (*Secret) Kind() Kind { return KindSecret }

// Key implements Object.
func (o *Secret) Key() string       { return o.ID }
func (o *Secret) meta() *swarm.Meta { return &o.Meta }
func (o *Secret) clone() Object     { c := *o; return &c }

// Kind implements Object.
func (*Config) Kind() Kind { return KindConfig }

// Key implements Object.
func (o *Config) Key() string       { return o.ID }
func (o *Config) meta() *swarm.Meta { return &o.Meta }
func (o *Config) clone() Object     { c := *o; return &c }

// decodeObject decodes an object in JSON and returns the fields with unknown content.
func decodeObject(k Kind, data []byte) (Object, unknownFields, error) {
	o, err := newObject(k)
	if err != nil {
		return nil, nil, err
	}
	unknown, err := decodeObjectBody(o, unknownField{JSON: data})
	if err != nil {
		return nil, nil, fmt.Errorf("store: decode %s: %w", k, err)
	}
	return o, unknown, nil
}
