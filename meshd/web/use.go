package web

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
