package runner

import (
	"time"

	"github.com/moby/moby/api/types/container"
)

// Running is the running container of a task.
type Running struct {
	ID                             string
	PID                            int
	Started                        time.Time
	TaskID, ServiceID, ServiceName string
	// The limits are in processors and bytes, or zero if there is none.
	CPULimit    float64
	MemoryLimit uint64
}

// noteRunning calls Config.OnRunning if an inspected container runs and belongs to a task.
func (r *Runner) noteRunning(c container.InspectResponse) {
	task := r.taskOf(c.ID)
	if r.cfg.OnRunning == nil || task == "" || !c.State.Running || c.Config == nil || c.HostConfig == nil {
		return
	}
	started, _ := time.Parse(time.RFC3339Nano, c.State.StartedAt) // the engine sets it for each running container
	r.cfg.OnRunning(Running{
		ID: c.ID, PID: c.State.Pid, Started: started,
		TaskID: task, ServiceID: c.Config.Labels[labelServiceID], ServiceName: c.Config.Labels[labelServiceName],
		CPULimit: float64(c.HostConfig.NanoCPUs) / 1e9, MemoryLimit: uint64(max(c.HostConfig.Memory, 0)),
	})
}
