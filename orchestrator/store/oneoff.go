package store

import "time"

// OneOffLease is how long the task of a one-off command outlives the last renewal by its client.
const OneOffLease = time.Minute

// OneOff is the state of the client of a one-off command. It needs LevelMarks.
type OneOff struct {
	// Attached is set once the client receives the container's output, so that the command may start.
	Attached bool `json:",omitempty"`
	// Renewals counts the signs of life of the client.
	Renewals uint64 `json:",omitempty"`
}
