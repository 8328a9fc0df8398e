// Package judge decides what is wrong in a cluster. Each Judge looks at one topic, and says which changes concern it. Package problems
// runs them, and turns their findings into the list.
package judge

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// Judge finds the problems of one topic. It can divide the topic by keys, such as the IDs of services, so that a change costs little.
type Judge struct {
	// Keys returns all keys. If it is nil, the only key is "".
	Keys func(*store.View) []string
	// Observe calls touch for the keys that a change may concern. It sees every change, so it must be quick. A key that has findings is
	// also judged again when a node goes down or returns.
	Observe func(e store.Event, touch func(key string))
	// Find judges a key, whose object may be gone. Nobody can write to the store meanwhile.
	Find func(c *Case, key string)
	// Ask replaces Find in a judge that has to call others. Its Case has no View. After an error, the earlier findings stay.
	Ask func(ctx context.Context, c *Case) error
}

// All returns the judges that need only the store.
func All() []Judge {
	return []Judge{
		nodeConditions(),
		channelJudge(),
		nodeJudge(),
		serviceJudge(),
		eachService(wasScaled, judgeScaling),
		wholeTopic(nil, judgeSize),
		wholeTopic(nil, judgeLevel),
		wholeTopic(nil, judgePlainNodes),
		wholeTopic(nil, judgeRoot),
		wholeTopic(nil, judgeCredentials),
		wholeTopic(nil, judgeDevices),
		wholeTopic(nil, judgeSchedules),
		wholeTopic(nil, judgePassword),
		wholeTopic(keepsBackups, judgeVolumeHealth),
		wholeTopic(hasVolumes, judgeSingleCopy),
		wholeTopic(hasVolumes, judgeData),
		eachService(hasSeparateCopies, judgeReplicaCopies),
		eachService(hasMounts, judgeVolumeOptions),
		wholeTopic(hasMounts, judgeTwins),
		eachService(hasMounts, judgeRename),
		wholeTopic(nil, judgeImages),
		wholeTopic(sharesRoutes, judgeMixedRoutes),
		eachService(hasVisitors, judgeRestrictedPorts),
		wholeTopic(nil, judgeOldPorts),
		wholeTopic(nil, judgeMetadata),
		wholeTopic(nil, judgeAddresses),
		eachService(hasPorts, judgeUnserved),
		wholeTopic(nil, judgeClusterLabels),
		labelJudge((*store.View).Nodes, (*store.View).Node, OfNode),
		labelJudge((*store.View).Services, (*store.View).Service, OfService),
		labelJudge((*store.View).Networks, (*store.View).Network, ofNetwork),
		labelJudge((*store.View).Secrets, (*store.View).Secret, ofSecret),
		labelJudge((*store.View).Configs, (*store.View).Config, ofConfig),
	}
}

// Finding is a problem as a judge sees it. Its text must not change with the time alone, since each change is a write.
type Finding struct {
	// Problem needs an ID only if its Check can change. Since is optional, and is the time of the first finding by default.
	store.Problem
	// Item tells apart several problems with the same Subject and Check.
	Item string
	// For is how long the finding must last before it is listed.
	For time.Duration
	// CausedBy has the IDs of the problems that would explain this one. It becomes an effect of the first that exists.
	CausedBy []string
	// Brief is its text as an effect. The default is Cause.
	Brief string
}

// Case is one judgement.
type Case struct {
	*store.View
	Now      time.Time
	Findings []Finding
	// Again is when the result may change by itself, or zero.
	Again time.Time
}

// Report adds a finding.
func (c *Case) Report(f Finding) {
	f.ID = cmp.Or(f.ID, ID(f.Subject.Kind, f.Subject.ID, f.Check, f.Item))
	c.Findings = append(c.Findings, f)
}

// Passed reports whether a time has come. If not, the case is judged again then.
func (c *Case) Passed(at time.Time) bool {
	if c.Now.Before(at) {
		c.Again = control.Earlier(c.Again, at)
		return false
	}
	return true
}

// ID returns the ID of a problem.
func ID(kind store.Kind, subjectID, check, item string) string {
	const size = 6
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%s\x00%s", kind, subjectID, check, item))
	return hex.EncodeToString(sum[:size])
}

// Checks that other judges refer to.
const checkNode, checkTasks, checkDisk, checkRequests, checkWrites = "node", "tasks", "disk", "requests", "writes"

// NodeDown returns the ID of the problem that a node is down.
func NodeDown(nodeID string) string { return ID(store.KindNode, nodeID, checkNode, "") }

// DiskFull returns the ID of the problem that the disk of a node is full, or will be soon.
func DiskFull(nodeID string) string { return ID(store.KindNode, nodeID, checkDisk, "") }

// Unwritable returns the problem of a manager whose disk fails. That manager lists it by itself, since it may be unable to store it.
func Unwritable(n *store.Node, is store.Condition) *store.Problem {
	p := conditionOfNode(n, is).Problem
	p.ID, p.Reason, p.Cause = ID(store.KindNode, n.ID, p.Check, ""), string(is.Type), p.Cause+": "+is.Error
	return &p
}

// TasksFail returns the ID of the problem that a service does not run as it should.
func TasksFail(serviceID string) string { return ID(store.KindService, serviceID, checkTasks, "") }

// OfCluster returns the whole cluster as a subject.
func OfCluster() store.Subject { return store.Subject{Kind: store.KindCluster, ID: store.ClusterID} }

// OfService returns a service as a subject.
func OfService(s *store.Service) store.Subject {
	return store.Subject{Kind: store.KindService, ID: s.ID, Name: s.Spec.Name, Stack: s.Stack()}
}

// plainName matches hostnames that are safe in shell commands. Nodes choose their own, and users paste advice into a shell.
var plainName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._-]*$`)

// OfNode returns a node as a subject. Its name is safe in a command.
func OfNode(n *store.Node) store.Subject {
	return store.Subject{Kind: store.KindNode, ID: n.ID, Name: cmp.Or(plainName.FindString(n.Hostname()), n.ID)}
}

func keysOf[T store.Object](all []T) []string {
	keys := make([]string, len(all))
	for i, o := range all {
		keys[i] = o.Key()
	}
	return keys
}
