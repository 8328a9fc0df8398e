package tasklife

import "time"

// Container is the running container of a task.
type Container struct {
	ID                             string
	PID                            int
	Started                        time.Time
	TaskID, ServiceID, ServiceName string
	// The limits are in processors and bytes, or zero if there is none.
	CPULimit    float64
	MemoryLimit uint64
}
