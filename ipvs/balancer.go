package ipvs

import (
	"context"
	"net/netip"
)

// Balancer is a load balancer of the kernel.
type Balancer interface {
	// Set replaces the desired state and returns when the kernel has it. Errors that
	// concern a single network are NetworkErrors. After an error, another Set with the
	// same state tries again.
	Set(State) error
	// Close releases the resources of this process. The kernel continues to balance.
	Close() error
}

// StateReader is a Balancer that can read its state from the kernel.
type StateReader interface {
	Held() (State, error)
}

// Inspector is a StateReader that also checks what a State does not show, such as its
// programs and internal tables.
type Inspector interface {
	// Damage lists what was wrong at the last call of Held. The next Set repairs it.
	Damage() ([]Difference, error)
}

// Difference is something in the kernel that differs from the desired state. Want and
// Have are human-readable.
type Difference struct {
	Kind, What string
	Want, Have string
}

// OutlierDetector is a Balancer that detects failing backends.
type OutlierDetector interface {
	// Suspects reports failing backends until the context ends. It blocks while report runs.
	Suspects(ctx context.Context, report func(Suspect)) error
}

// Suspect is a backend that reached the number of consecutive failures of its service's
// Ejection, while another backend succeeded where it failed.
type Suspect struct {
	Key  Key
	Addr netip.Addr
	// Port is the backend's, as in Backend. Asked is the port that clients connected to, or zero if it is unknown.
	Port, Asked uint16
	Protocol    Protocol
	Failure     Failure
	// Count is the number of consecutive failures.
	Count int
	// Worked reports whether the backend has succeeded since it was last ejected.
	Worked bool
}

// Failure is a way in which a backend fails.
type Failure string

// The failures, in the order of enum failure in ebpf/bpf/desired.h.
const (
	// NoAnswer means that connections or datagrams are refused, or not answered in time.
	NoAnswer Failure = "no-answer"
	// CutShort means that connections are accepted, and reset before the backend sends anything.
	CutShort Failure = "cut-short"
)

// String returns the failure as a predicate, such as "accepted and reset".
func (f Failure) String() string {
	switch f {
	case NoAnswer:
		return "refused or did not respond"
	case CutShort:
		return "accepted and reset"
	}
	return string(f)
}

// NetworkError is an error that concerns a single network. The others work.
type NetworkError struct {
	VNI uint32
	Err error
}

func (e *NetworkError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *NetworkError) Unwrap() error { return e.Err }
