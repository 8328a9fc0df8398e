package check

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"

	"github.com/meshd/meshd/orchestrator/store"
)

// ID returns the ID of a problem.
func ID(kind store.Kind, subjectID, topic, item string) string {
	const size = 6
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%s\x00%s", kind, subjectID, topic, item))
	return hex.EncodeToString(sum[:size])
}

// Topics that several checks use. A topic is the field Check of a problem.
const (
	TopicAccess   = "access"
	TopicDisk     = "disk"
	TopicNode     = "node"
	TopicRequests = "requests"
	TopicTasks    = "tasks"
	TopicVolumes  = "volumes"
	TopicWrites   = "writes"
)

// NodeDown returns the ID of the problem that a node is down.
func NodeDown(nodeID string) string { return ID(store.KindNode, nodeID, TopicNode, "") }

// DiskFull returns the ID of the problem that the disk of a node is full, or will be soon.
func DiskFull(nodeID string) string { return ID(store.KindNode, nodeID, TopicDisk, "") }

// TasksFail returns the ID of the problem that a service does not run as it should.
func TasksFail(serviceID string) string { return ID(store.KindService, serviceID, TopicTasks, "") }

// OfCluster returns the whole cluster as a subject.
func OfCluster() store.Subject { return store.Subject{Kind: store.KindCluster, ID: store.ClusterID} }

// OfService returns a service as a subject.
func OfService(s *store.Service) store.Subject {
	return store.Subject{Kind: store.KindService, ID: s.ID, Name: s.Spec.Name, Stack: s.Stack()}
}

// PlainName matches hostnames that are safe in shell commands. Nodes choose their own, and users paste advice into a shell.
var PlainName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._-]*$`)

// OfNode returns a node as a subject. The subject has the ID as its name if the hostname contains shell syntax.
func OfNode(n *store.Node) store.Subject {
	return store.Subject{Kind: store.KindNode, ID: n.ID, Name: cmp.Or(PlainName.FindString(n.Hostname()), n.ID)}
}

// AnyDown returns the causes of a finding that the loss of any of some nodes would explain.
func AnyDown(nodeIDs ...string) (ids []string) {
	for _, id := range nodeIDs {
		ids = append(ids, NodeDown(id))
	}
	return ids
}

// HasPorts reports whether a service publishes a port.
func HasPorts(s *store.Service) bool {
	return s.Active().EndpointSpec != nil && len(s.Active().EndpointSpec.Ports) > 0
}

// KeysOf returns the keys of objects.
func KeysOf[T store.Object](all []T) []string {
	keys := make([]string, len(all))
	for i, o := range all {
		keys[i] = o.Key()
	}
	return keys
}
