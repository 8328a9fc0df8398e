package store

import (
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// Kinds of Problem and Silence.
const (
	KindProblem Kind = "problem"
	KindSilence Kind = "silence"
)

// Severity says how urgent a problem is.
type Severity string

// Severities.
const (
	// SeverityError means that something is broken.
	SeverityError Severity = "error"
	// SeverityWarning means that something is impaired, or may break soon.
	SeverityWarning Severity = "warning"
	// SeverityNote is only advice. It fails no check, and causes no message.
	SeverityNote Severity = "note"
)

// Rank returns a number that is higher for what is more urgent.
func (s Severity) Rank() int {
	switch s {
	case SeverityError:
		return 2
	case SeverityWarning:
		return 1
	default:
		return 0
	}
}

// Subject is the object that has a problem.
type Subject struct {
	Kind     Kind
	ID, Name string
	Stack    string `json:",omitempty"`
}

// Problem is an entry in the list of what is wrong now. Only the leader's loop in meshd/problems writes it.
type Problem struct {
	swarm.Meta
	// ID stays the same while the symptoms change, and when the problem returns.
	ID      string
	Subject Subject
	// Check is the topic, such as "tasks". Reason is a fixed word for the current symptom, such as "crash_loop".
	Check, Reason string
	Severity      Severity
	Since         time.Time
	// Cause is plain text that names the subject. It may quote nodes and registries.
	Cause string
	// Advice is the next step. Commands are enclosed in backticks.
	Advice string `json:",omitempty"`
	// Output is what a container or its health check has printed. Like logs, it leaves the cluster only on request.
	Output string `json:",omitempty"`
	// Effects are the problems that this one causes. They have no entries of their own.
	Effects []Effect `json:",omitempty"`
	// Task is the ID of a task that shows the problem. Logs is set if it has exited, and its last lines may say why.
	Task string `json:",omitempty"`
	Logs bool   `json:",omitempty"`
}

// Effect is a consequence of a problem.
type Effect struct {
	// ID is the one that it would have as a problem.
	ID       string `json:",omitempty"`
	Subject  Subject
	Severity Severity
	// Says is a short clause that names the subject.
	Says string
}

// Kind implements Object.
func (*Problem) Kind() Kind { return KindProblem }

// Key implements Object.
func (o *Problem) Key() string       { return o.ID }
func (o *Problem) meta() *swarm.Meta { return &o.Meta }
func (o *Problem) clone() Object     { c := *o; return &c }

// Problem returns an open problem, or nil if there is none.
func (v *View) Problem(id string) *Problem { return problemTable.in(v).get(id) }

// Problems returns all open problems, sorted by ID.
func (v *View) Problems() []*Problem { return problemTable.in(v).all() }

// Silence stops the messages about a problem for a time, even if that closes and returns.
type Silence struct {
	swarm.Meta
	ProblemID string
	Until     time.Time
	// Severity is the highest that the user has accepted. The silence ends if the problem gets worse.
	Severity Severity `json:",omitempty"`
	// By names the user.
	By string `json:",omitempty"`
}

// Kind implements Object.
func (*Silence) Kind() Kind { return KindSilence }

// Key implements Object.
func (o *Silence) Key() string       { return o.ProblemID }
func (o *Silence) meta() *swarm.Meta { return &o.Meta }
func (o *Silence) clone() Object     { c := *o; return &c }

// Silence returns the silence of a problem, or nil if there is none. The leader removes it when it ends.
func (v *View) Silence(problemID string) *Silence { return silenceTable.in(v).get(problemID) }

// Silences returns all silences.
func (v *View) Silences() []*Silence { return silenceTable.in(v).all() }

// KindConditions is the kind of Conditions.
const KindConditions Kind = "conditions"

// ConditionType says what a node has noticed. It is also the Reason of the problem.
type ConditionType string

// The types of conditions, with the fields that they use.
const (
	EngineSilent       ConditionType = "engine_silent"
	ProxySilent        ConditionType = "proxy_silent"
	APIClosed          ConditionType = "api_closed"          // the Error of a manager's port for users
	DiskLow            ConditionType = "disk_low"            // the directory Name
	InodesLow          ConditionType = "inodes_low"          // the directory Name
	DiskFilling        ConditionType = "disk_filling"        // the directory Name
	DiskUnwritable     ConditionType = "disk_unwritable"     // a manager cannot write to its file Name, with the Error
	MapFilling         ConditionType = "map_filling"         // the map Name, whose capacity is Total
	TableFilling       ConditionType = "table_filling"       // the table of connections of the part Name, whose limit is Total
	TableFull          ConditionType = "table_full"          // the same table has refused a connection
	TableNoMemory      ConditionType = "table_no_memory"     // such a table lacked memory; Total is meshd's limit in bytes, or zero
	LimitReached       ConditionType = "limit_reached"       // the limit Name with the value Total; Error names a service or a client
	NetworkBehind      ConditionType = "network_behind"      // the networks in Name
	RenewalOverdue     ConditionType = "renewal_overdue"     // the node's certificate Expires
	NodeCloned         ConditionType = "node_cloned"         // a copy of the machine runs at the address Name
	AddressLost        ConditionType = "address_lost"        // the machine lacks the node's address, and reaches the managers from the address Name
	LinkBroken         ConditionType = "link_broken"         // the node with the ID Name does not respond, or its path has the fault Error
	RouteFails         ConditionType = "route_fails"         // Count of Total requests for the route Name of Service
	RouteUnserved      ConditionType = "route_unserved"      // requests for the route Name of Service find no task
	ConnectionsFail    ConditionType = "connections_fail"    // like RouteFails, for a published port or a virtual IP
	PortTaken          ConditionType = "port_taken"          // the service Name, or else another program, has the port Count of the HTTP proxy
	LookupsFail        ConditionType = "lookups_fail"        // Count of Total lookups of names outside of the cluster
	MachineFault       ConditionType = "machine_fault"       // the doctor's check Name has found Error
	CallsFail          ConditionType = "calls_fail"          // the Error of calls to the port Name of Service, or without Name of its own calls
	ForeignWriter      ConditionType = "foreign_writer"      // the container Name or the process Count can write to the data of Service
	SecondServer       ConditionType = "second_server"       // the same for a database server, or without them for another task
	DirectoryReplaced  ConditionType = "directory_replaced"  // a task of Service writes to a directory that is no longer at the path Error
	WriteRefused       ConditionType = "write_refused"       // a task of Service has sent the request Error to a read-only socket of the API
	OldPortsOpen       ConditionType = "old_ports_open"      // the published ports Name pass the node's firewall without a rule
	CertificateExpires ConditionType = "certificate_expires" // that for the host Name of Service Expires
	CertificateMissing ConditionType = "certificate_missing" // orders for the host Name of Service fail
)

// These types are about a task of Service. The first two are problems, and all explain why its clients fail.
const (
	ProcessKilled ConditionType = "process_killed" // the kernel has killed a process for memory, while the task went on; Total is its limit
	MountFull     ConditionType = "mount_full"     // the disk of the directory Name in the container
	CPUThrottled  ConditionType = "cpu_throttled"
	ProcessLimit  ConditionType = "process_limit" // it could not start a process or a thread
	FileLimit     ConditionType = "file_limit"    // a process has its Total of file descriptors
)

// These types explain DiskLow and DiskFilling, and are no problems of their own. They say what is largest on the disk, with Total bytes.
const (
	LargestLog       ConditionType = "largest_log"       // that of the container Name of Service; Error has its directory
	LargestContainer ConditionType = "largest_container" // the writable layer of the container Name
	LargestVolume    ConditionType = "largest_volume"    // the volume Name; Error has its directory
	LargestImages    ConditionType = "largest_images"    // all unused images
	LargestCache     ConditionType = "largest_cache"     // the build cache
)

// Condition is something wrong that only a node can know. Its figures are those of its beginning, since each change is a write.
type Condition struct {
	Type ConditionType
	// Service is an ID, or empty if the condition is about the node.
	Service      string    `json:",omitempty"`
	Name, Error  string    `json:",omitempty"`
	Count, Total int64     `json:",omitempty"`
	Expires      time.Time `json:",omitzero"`
	// Doubtful is set if the condition may have ended. It then keeps a problem open, but opens none.
	Doubtful bool `json:",omitempty"`
}

// Conditions is what a node has last reported. A node without conditions has no such object.
type Conditions struct {
	swarm.Meta
	NodeID string
	List   []Condition
}

// Kind implements Object.
func (*Conditions) Kind() Kind { return KindConditions }

// Key implements Object.
func (o *Conditions) Key() string       { return o.NodeID }
func (o *Conditions) meta() *swarm.Meta { return &o.Meta }
func (o *Conditions) clone() Object     { c := *o; return &c }

// Conditions returns the conditions of a node, or nil if it has none.
func (v *View) Conditions(nodeID string) *Conditions { return conditionsTable.in(v).get(nodeID) }

// AllConditions returns the conditions of all nodes, sorted by their IDs.
func (v *View) AllConditions() []*Conditions { return conditionsTable.in(v).all() }

// RemoveNode removes a node and its conditions.
func (t *Tx) RemoveNode(n *Node) {
	t.Remove(n)
	if c := t.Conditions(n.ID); c != nil {
		t.Remove(c)
	}
}

// KindChannel is the kind of Channel.
const KindChannel Kind = "channel"

// Channel is a place to which messages about problems go.
type Channel struct {
	swarm.Meta
	ID, Name string
	// URL contains credentials. It is protected like the data of a secret, and no response or log has it.
	URL string
	// Stack limits the messages to the problems that affect one stack.
	Stack string `json:",omitempty"`
	// Deploys adds the results of deploys, and Logs adds what containers have printed.
	Deploys, Logs bool `json:",omitempty"`
	// Heartbeat is set if the URL gets no messages, but a request at this interval while the cluster has a leader.
	Heartbeat time.Duration `json:",omitempty"`
	// Wait delays the first message, Interval is the least time between further ones and the delay of an all-clear, and Repeat is the
	// time between reminders. Zero means the default.
	Wait, Interval, Repeat time.Duration `json:",omitempty"`

	// Sent is the time of the last delivery. Error is that of the last attempt, and Failing the time of the first attempt that failed.
	Sent, Failing time.Time `json:",omitzero"`
	Error         string    `json:",omitempty"`

	// Notices has what the channel has been told, and what it is still owed. Only meshd/features/alerts uses this field and the following
	// ones.
	Notices []Notice `json:",omitempty"`
	// Deployed has the beginning of the last deploy that has become a notice, by stack.
	Deployed map[string]time.Time `json:",omitempty"`
	// Attempts counts the attempts since the last delivery. Next is the earliest time for another one.
	Attempts int       `json:",omitempty"`
	Next     time.Time `json:",omitzero"`
}

// Notice is the state of one problem, or the result of one deploy, for one channel. It outlives the problem.
type Notice struct {
	ID                  string
	Subject             Subject
	Check, Reason, Text string
	Severity            Severity
	Since               time.Time
	// Changed is when the problem last opened or closed. Lasted is the total time for which it was open before that.
	Changed time.Time
	Closed  bool          `json:",omitempty"`
	Lasted  time.Duration `json:",omitempty"`
	// Owed is set once the channel has to learn of the problem, even if that closes first.
	Owed bool `json:",omitempty"`
	// Told is the highest severity that has been delivered, and ToldAt the time of the last delivery.
	Told   Severity  `json:",omitempty"`
	ToldAt time.Time `json:",omitzero"`
	// Cleared is set once the last message about it may have arrived.
	Cleared bool `json:",omitempty"`
}

// Settings returns a copy of the channel that has never been used.
func (o *Channel) Settings() *Channel {
	c := *o
	c.Sent, c.Failing, c.Next = time.Time{}, time.Time{}, time.Time{}
	c.Error, c.Notices, c.Deployed, c.Attempts = "", nil, nil, 0
	return &c
}

// Kind implements Object.
func (*Channel) Kind() Kind { return KindChannel }

// Key implements Object.
func (o *Channel) Key() string       { return o.ID }
func (o *Channel) meta() *swarm.Meta { return &o.Meta }
func (o *Channel) clone() Object     { c := *o; return &c }

// Channel returns a channel, or nil if there is none.
func (v *View) Channel(id string) *Channel { return channelTable.in(v).get(id) }

// ChannelByName returns a channel, or nil if there is none.
func (v *View) ChannelByName(name string) *Channel { return channelTable.in(v).byName(name) }

// Channels returns all channels.
func (v *View) Channels() []*Channel { return channelTable.in(v).all() }
