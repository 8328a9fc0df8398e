package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"syscall"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Runner runs each task as one container. An error of the class errdefs.ErrUnavailable means
// that the engine did not respond, and ErrImage that the image's registry did not; both can be
// retried. Any other error is final for the task. The methods may be called concurrently, but
// not for the same container.
type Runner interface {
	Sleepers
	Writers
	Keepers
	PrimaryChecker
	// Prepare creates the container with everything it needs and returns its ID. It continues
	// with a container from an earlier call. The ID is valid even if there is an error. If a task is Early,
	// Prepare also checks that it can start, and may leave the container to a second call.
	Prepare(ctx context.Context, t Task) (id string, err error)
	// Start starts the process and returns once it runs. If the container has a health
	// check, Start waits until it is healthy; otherwise it waits for a moment until the process
	// listens on an exposed port. Start returns ErrUnhealthy if the process runs but is not
	// healthy. If the container runs already, Start only waits.
	Start(ctx context.Context, id string) (Process, error)
	// AwaitHealthy continues a Start that has returned ErrUnhealthy, until the container is healthy or has ended.
	AwaitHealthy(ctx context.Context, id string) (Process, error)
	// Wait returns when the container has ended. If the container becomes unhealthy, Wait
	// returns ErrUnhealthy once. Both errors may have more text.
	Wait(ctx context.Context, id string) (Exit, error)
	// Recovered reports whether a container is healthy again. Wait then reports its next failure.
	Recovered(ctx context.Context, id string) bool
	// Stop asks the process to end, and kills it after the grace period in the container's
	// spec, or after seconds unless that is nil. If the container does not run, Stop only releases what was created for its process.
	Stop(ctx context.Context, id string, seconds *int) error
	// Reload rewrites the secrets and configs of a running container, and sends its process a signal. It is called during Wait.
	Reload(ctx context.Context, id string, t Task, signal string) error
	// StopSignal returns the signal with which Stop asks the process to end.
	StopSignal(ctx context.Context, id string) (syscall.Signal, error)
	// Remove removes the container and the volumes that have only the files of its image, even if it runs. It returns nil
	// if there is no such container.
	Remove(ctx context.Context, id string) error
	// NoteService passes on the name and the labels of a task's service, by which its logs are kept. They are empty once the service was
	// removed. It does not block.
	NoteService(id string, service swarm.Annotations)
	// List returns the containers of this node's tasks, including those that have ended.
	List(ctx context.Context) ([]Container, error)
	// Sharers returns the containers of other tasks that may not have exited and can write to a volume or a directory that this one can write to.
	Sharers(ctx context.Context, id string) ([]Sharer, error)
	// MayRun reports whether the process of a container runs, or the engine does not tell.
	MayRun(ctx context.Context, id string) bool
}

// Engine is the part of the container engine that is not about the containers of tasks.
type Engine interface {
	// Run follows the events of the engine until ctx ends. Start and Wait of the Runner depend
	// on it. It reconnects when the engine becomes unavailable.
	Run(ctx context.Context) error
	// Describe returns the node's description for the managers.
	Describe(ctx context.Context) (swarm.NodeDescription, error)
	// DescriptionChanges returns a channel that gets a value when the description may have changed.
	DescriptionChanges() <-chan struct{}
	// Volumes lists the named volumes. The channel gets a value when the list may have changed.
	Volumes(ctx context.Context) ([]protocol.Volume, <-chan struct{}, error)
	// RemoveUnused removes a volume unless a container has it.
	RemoveUnused(ctx context.Context, name string)
	// EnsureNetwork creates the engine's network for a cluster network.
	EnsureNetwork(ctx context.Context, n protocol.Network) error
	// Attached lists the containers without a task that are connected to cluster networks. The
	// channel gets a value when the list may have changed.
	Attached(ctx context.Context) ([]protocol.Attached, <-chan struct{}, error)
	// Detach disconnects such a container from a network.
	Detach(ctx context.Context, containerID, networkID string) error
	// PruneNetworks removes the engine's networks for cluster networks that are not in keep and
	// have no containers. An error of the class errdefs.ErrUnavailable means that some are
	// still in use.
	PruneNetworks(ctx context.Context, keep []string) error
}

// Task is an assignment with everything that the Runner needs to run it.
type Task struct {
	protocol.Assignment
	// Node describes the node that the task runs on.
	Node swarm.NodeDescription
	// Attachments are the task's addresses on cluster networks. The first is on the mesh
	// network. There are none if the task uses only networks of the engine (host, none or
	// bridge) or those in Local.
	Attachments []Attachment
	// OnNote, if set, receives the texts of Notify.
	OnNote func(why reasons.Task, text string)
}

// Notify shows a text about the image in the task's status. Only the goroutine of Prepare may call it.
func (t Task) Notify(why reasons.Task, text string) {
	if t.OnNote != nil {
		t.OnNote(why, text)
	}
}

// Attachment holds the addresses of a task on a network.
type Attachment struct {
	Network protocol.Network
	Addrs   []netip.Prefix
}

// ContainerState is the state of a container.
type ContainerState string

// States of a container. The empty state means that there is no container.
const (
	ContainerNone    ContainerState = ""
	ContainerCreated ContainerState = "created"
	ContainerRunning ContainerState = "running"
	ContainerExited  ContainerState = "exited"
)

// Container is the container of a task.
type Container struct {
	ID     string
	TaskID string
	State  ContainerState
}

// Process is the running process of a container.
type Process struct {
	PID int
	// Exposed are the TCP ports that the image or the service names, sorted.
	Exposed []uint16
	// HasVolumes says that the image declares volumes.
	HasVolumes bool
	// Checked says that the container has a health check.
	Checked bool
}

// Exit is the result of a container's process.
type Exit struct {
	Code int
	// Cause is the engine's explanation, if there is one.
	Cause string
	Why   reasons.Task
}

// Err returns nil for exit code 0. The text is the same as in Swarm.
func (e Exit) Err() error {
	if e.Code == 0 {
		return nil
	}
	return reasons.With(e.Why, &ExitError{Exit: e})
}

// ErrImage is returned if an image cannot be pulled at the moment, because its registry does
// not respond or interrupts the transfer.
var ErrImage = errors.New("the image is not available at the moment")

// ErrRegistry is an ErrImage for a registry that has not responded at all.
var ErrRegistry = fmt.Errorf("the registry does not respond: %w", ErrImage)

// ErrStalled is an ErrImage for a pull that was canceled after a long time without progress.
var ErrStalled = fmt.Errorf("the pull makes no progress: %w", ErrImage)

// ErrUnhealthy is returned if the container's health check fails. The text is the same as in
// Swarm. Runners add the output of the check.
var ErrUnhealthy = reasons.With(reasons.Unhealthy, errors.New("dockerexec: unhealthy container"))

// ErrStartFailed begins the error if the engine cannot start the process.
var ErrStartFailed = reasons.With(reasons.StartFailed, errors.New(StartFailed))

// Parts of the errors of tasks.
const (
	// OutOfMemory is the cause of an Exit if the kernel killed the process for lack of memory.
	OutOfMemory = "out of memory"
	// StartFailed is the beginning of the error if the engine cannot start the process.
	StartFailed = "starting container failed"
)

// ExitError is returned if a container's process fails.
type ExitError struct{ Exit Exit }

func (e *ExitError) Error() string {
	if e.Exit.Cause != "" {
		return fmt.Sprintf("task: non-zero exit (%d): %s", e.Exit.Code, e.Exit.Cause)
	}
	return fmt.Sprintf("task: non-zero exit (%d)", e.Exit.Code)
}

// Name returns the name of a task and of its container, as in Swarm: service.slot.task, or
// service.node.task for tasks without a slot.
func Name(t swarm.Task, service string) string {
	return fmt.Sprintf("%s.%s.%s", service, Slot(t), t.ID)
}

// Slot returns the slot of a task as text, or the ID of its node if it has no slot.
func Slot(t swarm.Task) string {
	if t.Slot == 0 {
		return t.NodeID
	}
	return strconv.Itoa(t.Slot)
}
