package report

import (
	"slices"
	"time"
)

// ReasonNoLeader is the reason of the entry which says that the list is out of date.
const ReasonNoLeader = "no_leader"

// Problems is the list of what is wrong, the most urgent first. It is empty only if all is known to be well.
type Problems []OpenProblem

// Has reports whether a check has an entry. Unless subjectID is empty, the entry must be about that object.
func (l Problems) Has(check, subjectID string) bool {
	return slices.ContainsFunc(l, func(p OpenProblem) bool { return p.Check == check && (subjectID == "" || p.Subject.ID == subjectID) })
}

// Affects reports whether an object is the subject of an entry, or of one of its effects.
func (l Problems) Affects(subjectID string) bool {
	return slices.ContainsFunc(l, func(p OpenProblem) bool {
		return p.Subject.ID == subjectID || slices.ContainsFunc(p.Effects, func(e Effect) bool { return e.Subject.ID == subjectID })
	})
}

// OpenProblem is an entry of the list. store.Problem describes the fields.
type OpenProblem struct {
	ID                      string
	Subject                 Subject
	Severity, Check, Reason string
	Since                   time.Time `json:",omitzero"`
	// Summary is Cause with the first effects.
	Cause, Summary       string
	Advice, Output, Task string    `json:",omitempty"`
	Logs                 bool      `json:",omitempty"`
	Effects              []Effect  `json:",omitempty"`
	SilencedUntil        time.Time `json:",omitzero"`
	SilencedBy           string    `json:",omitempty"`
}

// Subject is the object that has a problem.
type Subject struct{ Kind, ID, Name, Stack string }

// Effect is a consequence of a problem.
type Effect struct {
	Subject        Subject
	Severity, Says string
}

// SilenceRequest silences a problem for a duration such as "2h".
type SilenceRequest struct{ For string }

// Silence is the response to a SilenceRequest.
type Silence struct {
	ID    string
	Until time.Time
}
