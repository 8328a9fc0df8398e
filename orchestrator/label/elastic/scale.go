package elastic

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// Metric is a kind of load.
type Metric string

// The metrics of label.ScaleTarget.
const (
	Requests    Metric = "requests"
	Connections Metric = "connections"
	CPU         Metric = "cpu"
)

const (
	// Tolerance is the factor by which the load may exceed its target without a further task.
	Tolerance = 1.1
	// ShrinkWait is how long a task that the load no longer needs waits for its clients to finish, before it is told to stop.
	ShrinkWait = 5 * time.Minute
	// defaultCPU is a share of one core, or of a lower limit.
	defaultRequests, defaultCPU = 20, 0.7
	minTarget, maxTarget        = 0.001, 1e6
	// maxCores catches percentages.
	maxCores = 32
)

// Scale says how a service follows its load. The zero value means that it does not.
type Scale struct {
	// Min is at least 1, because a sleeping service keeps its replicas.
	Min, Max int
	Metric   Metric
	// Target is the load for each task.
	Target float64
}

// Clamp returns the number in the range that is closest to n.
func (s Scale) Clamp(n int) int { return min(max(n, s.Min), s.Max) }

// ScaleOf parses the labels of a service. With an error, it returns the zero value.
func ScaleOf(spec *swarm.ServiceSpec) (Scale, error) {
	text := spec.Labels[label.Scale]
	if text == "" {
		return Scale{}, nil
	}
	from, to, _ := strings.Cut(text, "..")
	low, errLow := strconv.ParseUint(from, 10, 16)
	high, errHigh := strconv.ParseUint(to, 10, 16)
	switch {
	case errLow != nil, errHigh != nil:
		return Scale{}, fmt.Errorf("label %s: %.40q is not a range of replicas, such as 1..10", label.Scale, text)
	case high < max(low, 1):
		return Scale{}, fmt.Errorf("label %s: the maximum of %.40q must be at least %d", label.Scale, text, max(low, 1))
	case low == 0 && spec.Labels[label.Idle] == "":
		return Scale{}, fmt.Errorf("label %s: only a service that sleeps goes down to 0: add %s=15m, or use 1..%d", label.Scale, label.Idle, high)
	}
	metric, target, err := targetOf(spec)
	if err != nil {
		return Scale{}, fmt.Errorf("label %s: %w", label.ScaleTarget, err)
	}
	return Scale{Min: max(int(low), 1), Max: int(high), Metric: metric, Target: target}, nil
}

func targetOf(spec *swarm.ServiceSpec) (Metric, float64, error) {
	text, cores := spec.Labels[label.ScaleTarget], maxTarget
	if r := spec.TaskTemplate.Resources; r != nil && r.Limits != nil && r.Limits.NanoCPUs > 0 {
		cores = float64(r.Limits.NanoCPUs) / 1e9
	}
	name, number, _ := strings.Cut(text, ":")
	target, err := strconv.ParseFloat(number, 64)
	metric, valid := Metric(name), err == nil && target >= minTarget && target <= maxTarget
	switch {
	case text == "" && Proxied(spec.Labels):
		return Requests, defaultRequests, nil
	case text == "":
		return CPU, defaultCPU * min(cores, 1), nil
	case !valid, metric != Requests && metric != Connections && metric != CPU:
		return "", 0, fmt.Errorf("%.40q is not a positive load for each task, such as requests:20, connections:100 or cpu:0.7", text)
	case metric == CPU && target > maxCores:
		return "", 0, fmt.Errorf("cpu counts up to %d cores, not percent: use a value such as cpu:0.7", maxCores)
	case metric == CPU && target*Tolerance >= cores:
		return "", 0, fmt.Errorf("tasks are limited to %g cores, so the service would never grow: use a value such as cpu:%.2g", cores, defaultCPU*cores)
	}
	return metric, target, nil
}

// Proxied reports whether the requests of a service pass the HTTP proxy, which counts them.
func Proxied(labels map[string]string) bool {
	return label.AsksHTTP(labels) || labels[label.Protocol] != ""
}

// Scales returns how a spec follows its load, and whether it does. One that was scaled to 0 by hand does not.
func Scales(spec *swarm.ServiceSpec) (Scale, bool) {
	s, _ := ScaleOf(spec) // the API rejects invalid labels
	return s, s.Max > 0 && Replicas(spec) > 0
}

// Replicas returns the number of replicas, or zero for other modes.
func Replicas(spec *swarm.ServiceSpec) int {
	if r := spec.Mode.Replicated; r != nil && r.Replicas != nil {
		return int(min(*r.Replicas, 1<<31-1))
	}
	return 0
}

// Resized returns a spec with n replicas, as far as its range allows. A spec that does not follow its load stays as it is.
func Resized(spec swarm.ServiceSpec, n int) swarm.ServiceSpec {
	if s, scales := Scales(&spec); scales {
		spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(s.Clamp(n)))}
	}
	return spec
}
