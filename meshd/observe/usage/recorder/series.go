package recorder

import "github.com/meshd/meshd/meshd/observe/usage"

// series is a ring buffer of samples, indexed by the number of their step.
type series struct {
	samples [usage.Samples]sample
	newest  int
}

type sample struct{ cpu, memory float32 }

// add adds to the sample of a step, which must be within usage.Span of the newest or later.
func (s *series) add(step int, v sample) {
	for s.newest = max(s.newest, step-usage.Samples); s.newest < step; {
		s.newest++
		s.samples[s.newest%usage.Samples] = sample{}
	}
	sum := &s.samples[step%usage.Samples]
	sum.cpu += v.cpu
	sum.memory += v.memory
}

// history returns the samples up to the current step, without leading zeros.
func (s *series) history(now int) (h usage.History) {
	for step := oldestStep(now); step <= now; step++ {
		var v sample
		if step <= s.newest {
			v = s.samples[step%usage.Samples]
		}
		if h.CPU != nil || v != (sample{}) {
			h.CPU, h.Memory = append(h.CPU, v.cpu), append(h.Memory, uint64(v.memory))
		}
	}
	return h
}

// oldestStep returns the first step that is still part of the history.
func oldestStep(now int) int { return max(now-usage.Samples+1, 0) }
