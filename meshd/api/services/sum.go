package services

import (
	"slices"

	"github.com/meshd/meshd/meshd/observe/usage"
)

// addTask adds the current figures of a task to its service.
func addTask(s *usage.Service, f usage.Figures) {
	if s.Measured == 0 {
		s.CPULimit, s.MemoryLimit = f.CPULimit, f.MemoryLimit
	} else {
		s.CPULimit, s.MemoryLimit = addLimits(s.CPULimit, f.CPULimit), addLimits(s.MemoryLimit, f.MemoryLimit)
	}
	s.Running++
	s.Measured++
	s.CPU += f.CPU
	s.Memory += f.Memory
}

// addLimits adds two limits, of which zero means unlimited.
func addLimits[T float64 | uint64](a, b T) T {
	if a == 0 || b == 0 {
		return 0
	}
	return a + b
}

// addSamples adds two lists that both end at the present. It overwrites the longer one.
func addSamples[T float32 | uint64](a, b []T) []T {
	if len(a) < len(b) {
		a, b = b, a
	}
	for i, v := range b {
		a[len(a)-len(b)+i] += v
	}
	return a
}

// validReport reports whether a node's figures can be added up. JSON cannot encode an infinite sum, so one broken node would otherwise
// hide the figures of all.
func validReport(r usage.NodeReport) bool {
	for _, f := range r.Tasks {
		if impossibleCPU(f.CPU) || impossibleCPU(f.CPULimit) || !validHistory(f.History) {
			return false
		}
	}
	return validHistory(r.History)
}

func validHistory(h usage.History) bool {
	return len(h.CPU) == len(h.Memory) && len(h.CPU) <= usage.Samples && !slices.ContainsFunc(h.CPU, impossibleCPU)
}

func impossibleCPU[T float32 | float64](processors T) bool { return processors < 0 || processors > 1e6 }
