package dashboard

import (
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// Kinds of objects. The key of an object is its kind, a slash and its ID. The cluster's key is its kind.
const (
	kindCluster = "cluster"
	kindNode    = "node"
	kindService = "service"
	kindNetwork = "network"
	kindAddress = "address"
	kindSecret  = "secret"
	kindConfig  = "config"
	kindTask    = "task"
	// kindProblem is followed by the key of the object that has the problem. It is the worst that affects the object.
	kindProblem = "problem"
	// kindFinding is an entry of the list of problems.
	kindFinding = "finding"
	// The objects of kindStack and kindHeadline are of the type Health. The latter is that of the cluster, and has no ID.
	kindStack    = "stack"
	kindHeadline = "headline"
)

// allProblems stands for all keys of kindProblem and kindFinding, which are read together.
const allProblems = "problems"

// key returns the key of an object.
func key(kind, id string) string { return kind + "/" + id }

// Cluster describes the whole cluster.
type Cluster struct {
	ID       string `json:"id"`
	Name     string `json:"name,omitempty"`
	Version  string `json:"version"`
	Managers int    `json:"managers"`
	Reached  int    `json:"managersReachable"`
	Leader   string `json:"leader,omitempty"` // the ID of a node; empty if there is none
	// StaleSince is when this manager lost its leader. All objects are as of that time.
	StaleSince time.Time `json:"staleSince,omitzero"`
	Autolock   bool      `json:"autolock,omitempty"`
	Created    time.Time `json:"created"`
}

// Node is a node with the number of its running tasks.
type Node struct {
	ID             string                 `json:"id"`
	Name           string                 `json:"name"`
	Health         Health                 `json:"health"`
	Role           swarm.NodeRole         `json:"role"`
	Leader         bool                   `json:"leader,omitempty"`
	Reachability   swarm.Reachability     `json:"reachability,omitempty"`
	State          swarm.NodeState        `json:"state"`
	Message        string                 `json:"message,omitempty"`
	Availability   swarm.NodeAvailability `json:"availability"`
	Addr           string                 `json:"addr"`
	Engine         string                 `json:"engine"`
	Version        string                 `json:"version,omitempty"` // of meshd
	OS             string                 `json:"os"`
	Arch           string                 `json:"arch"`
	CPUs           float64                `json:"cpus"`
	Memory         int64                  `json:"memory"` // bytes
	ReservedCPUs   float64                `json:"reservedCpus,omitempty"`
	ReservedMemory int64                  `json:"reservedMemory,omitempty"`
	Tasks          int                    `json:"tasks"`
	Labels         map[string]string      `json:"labels,omitempty"`
}

// Service is a service with the numbers of its tasks.
type Service struct {
	ID        string    `json:"id"`
	Name      string    `json:"name"`
	Stack     string    `json:"stack,omitempty"`
	Health    Health    `json:"health"`
	Image     string    `json:"image"`
	Mode      string    `json:"mode"`
	Schedule  string    `json:"schedule,omitempty"`
	Once      bool      `json:"once,omitempty"` // it runs to completion, like a migration
	Sleeping  bool      `json:"sleeping,omitempty"`
	Primary   *string   `json:"primary,omitempty"` // the ID of a task, or "" while a service with label.Primary has none
	Wanted    uint64    `json:"wanted"`
	Running   uint64    `json:"running"`
	Completed uint64    `json:"completed,omitempty"`
	Ports     []Port    `json:"ports,omitempty"`
	Hosts     []string  `json:"hosts,omitempty"`
	Networks  []string  `json:"networks,omitempty"`
	Secrets   []string  `json:"secrets,omitempty"`
	Configs   []string  `json:"configs,omitempty"`
	Update    *Update   `json:"update,omitempty"`
	UpdatedAt time.Time `json:"updatedAt"`
	Version   uint64    `json:"version"`
	// Unbalanced is set if its name leads straight to its tasks. No load balancer counts those connections.
	Unbalanced bool `json:"unbalanced,omitempty"`

	finite bool // it is a job, or runs once
}

// Port is a published port.
type Port struct {
	Published uint32                      `json:"published"`
	Target    uint32                      `json:"target"`
	Protocol  network.IPProtocol          `json:"protocol"`
	Mode      swarm.PortConfigPublishMode `json:"mode"`
	// On has the addresses, ranges and interfaces to which the service restricts the port.
	On []string `json:"on,omitempty"`
}

// Update is the progress of a rolling update. Updated is the number of running tasks of the new version.
type Update struct {
	State     swarm.UpdateState `json:"state"`
	Message   string            `json:"message,omitempty"`
	Started   *time.Time        `json:"started,omitempty"`
	Completed *time.Time        `json:"completed,omitempty"`
	Updated   int               `json:"updated"`
	Total     uint64            `json:"total"`
}

// Network is a network with the number of running tasks on it.
type Network struct {
	ID         string   `json:"id"`
	Name       string   `json:"name"`
	Driver     string   `json:"driver"`
	Stack      string   `json:"stack,omitempty"`
	Subnets    []string `json:"subnets"`
	Encrypted  bool     `json:"encrypted,omitempty"`
	Attachable bool     `json:"attachable,omitempty"`
	Internal   bool     `json:"internal,omitempty"`
	Ingress    bool     `json:"ingress,omitempty"`
	Tasks      int      `json:"tasks"`
}

// File is a secret or a config without its data.
type File struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"`
	Stack   string    `json:"stack,omitempty"`
	Created time.Time `json:"created"`
	Updated time.Time `json:"updated,omitzero"` // zero while it has its first data
}

// Task is a task of a service, or a container on networks of the cluster.
type Task struct {
	ID        string          `json:"id"`
	Name      string          `json:"name"`
	Service   string          `json:"service,omitempty"`
	Slot      int             `json:"slot,omitempty"`
	Node      string          `json:"node,omitempty"`
	Health    Health          `json:"health"`
	State     swarm.TaskState `json:"state"`
	Desired   swarm.TaskState `json:"desired"`
	Message   string          `json:"message,omitempty"`
	Error     string          `json:"error,omitempty"`
	ExitCode  int             `json:"exitCode,omitempty"`
	Since     time.Time       `json:"since"`
	Created   time.Time       `json:"created"`
	Image     string          `json:"image,omitempty"`
	Container string          `json:"container,omitempty"`
	Addresses []string        `json:"addresses,omitempty"`
	Version   uint64          `json:"version"` // of the service's template
}

// Problem describes what is currently wrong with an object and how to fix it. Commands are enclosed in backticks.
type Problem struct {
	About   string    `json:"about"`
	Level   Level     `json:"level"`
	Message string    `json:"says"`
	Advice  string    `json:"advice"`
	Task    string    `json:"task,omitempty"` // a task that shows the problem
	Logs    bool      `json:"logs,omitempty"` // the container of Task has exited, and its last lines may say why
	Since   time.Time `json:"since,omitzero"`
	Also    []string  `json:"also,omitempty"` // further warnings, as plain text

	// store.Problem describes these fields.
	ID       string    `json:"id,omitempty"`
	Name     string    `json:"name,omitempty"`
	Stack    string    `json:"stack,omitempty"`
	Check    string    `json:"check,omitempty"`
	Reason   string    `json:"reason,omitempty"`
	Output   string    `json:"output,omitempty"`
	Effects  []Problem `json:"effects,omitempty"`
	Silenced time.Time `json:"silenced,omitzero"` // when the silence ends
}
