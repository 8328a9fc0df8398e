package observe

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshd/meshd/meshd/observe/usage/recorder"
)

// usageDescs describes the metrics about the processor time and memory of tasks.
type usageDescs struct{ cpu, cpuLimit, memory, memoryLimit *prometheus.Desc }

func newUsageDescs() usageDescs {
	d := func(name, help string) *prometheus.Desc { return newDesc(name, help, "service", "task") }
	return usageDescs{
		cpu:         d("task_cpu_seconds_total", "Processor time that the task has used."),
		cpuLimit:    d("task_cpu_limit_cores", "Processors that the task may use, if it has a limit."),
		memory:      d("task_memory_bytes", "Memory of the task without the inactive page cache, as in docker stats."),
		memoryLimit: d("task_memory_limit_bytes", "Memory that the task may use, if it has a limit."),
	}
}

func (d usageDescs) tasks(s sink, all []recorder.Counters) {
	for _, t := range all {
		labels := []string{t.ServiceName, t.TaskID}
		s.out <- prometheus.MustNewConstMetric(d.cpu, prometheus.CounterValue, t.CPU.Seconds(), labels...)
		s.gauge(d.memory, float64(t.Memory), labels...)
		if t.CPULimit > 0 {
			s.gauge(d.cpuLimit, t.CPULimit, labels...)
		}
		if t.MemoryLimit > 0 {
			s.gauge(d.memoryLimit, float64(t.MemoryLimit), labels...)
		}
	}
}
