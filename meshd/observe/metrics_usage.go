package observe

import (
	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/meshd/observe/usage/recorder"
)

// usageDescs describes the metrics about the CPU time and memory of tasks.
type usageDescs struct{ cpu, cpuLimit, memory, memoryLimit *metric.Desc }

func newUsageDescs() usageDescs {
	task := []string{"service", "task"}
	return usageDescs{
		cpu:         metric.Counter("task_cpu_seconds_total", "CPU time that the task has used.", task...),
		cpuLimit:    metric.Gauge("task_cpu_limit_cores", "CPU cores that the task may use, if it has a limit.", task...),
		memory:      metric.Gauge("task_memory_bytes", "Memory of the task without the inactive page cache, as in docker stats.", task...),
		memoryLimit: metric.Gauge("task_memory_limit_bytes", "Memory that the task may use, if it has a limit.", task...),
	}
}

func (d usageDescs) tasks(s metric.Sink, all []recorder.Counters) {
	for _, t := range all {
		labels := []string{t.ServiceName, t.TaskID}
		s.Value(d.cpu, t.CPU.Seconds(), labels...)
		s.Value(d.memory, float64(t.Memory), labels...)
		if t.CPULimit > 0 {
			s.Value(d.cpuLimit, t.CPULimit, labels...)
		}
		if t.MemoryLimit > 0 {
			s.Value(d.memoryLimit, float64(t.MemoryLimit), labels...)
		}
	}
}
