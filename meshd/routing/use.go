package routing

import "time"

// UsePath is where a proxy reports the Use of each service, by ID.
const UsePath = "/use"

// Use describes the admitted requests and calls to a service.
type Use struct {
	// Idle is the time since the last one has ended, or zero while one is in progress.
	Idle time.Duration
	// Requests is the average number in progress.
	Requests float64 `json:",omitempty"`
	// Awake says that tasks may get new requests.
	Awake bool `json:",omitempty"`
	// Busy has the IDs of the tasks that have some in progress.
	Busy []string `json:",omitempty"`
}

// Sleep is the state of a service that may sleep.
type Sleep struct {
	// Wait is how long each request waits for a task.
	Wait time.Duration `json:",omitempty"`
	// Sleeping says that no task gets new requests, and that they wake the service.
	Sleeping bool `json:",omitempty"`
}

// Sleep reports for the ID of each service whether it sleeps, for its routes and on all its networks.
func (s State) Sleep() map[string]bool {
	out := map[string]bool{}
	for _, of := range s.Services {
		out[of.ID] = of.Sleeping
	}
	for _, of := range s.Callees {
		others, seen := out[of.ID]
		out[of.ID] = of.Sleeping && (others || !seen)
	}
	return out
}

// TasksAmong returns the IDs of the tasks for which chosen is true, by the ID of their service. A task may be listed several times.
func (s State) TasksAmong(chosen map[string]bool) map[string][]string {
	out := map[string][]string{}
	add := func(service string, t Task) {
		if chosen[t.ID] {
			out[service] = append(out[service], t.ID)
		}
	}
	for _, of := range s.Services {
		for _, t := range of.Tasks {
			add(of.ID, t)
		}
	}
	for _, of := range s.Callees {
		for _, t := range of.Tasks {
			add(of.ID, t.Task)
		}
	}
	return out
}
