package reasons

import (
	"fmt"
	"time"
)

// Hindrance is what keeps a service from falling asleep. Managers exchange the values, and never store them.
type Hindrance string

// The hindrances.
const (
	InUse      Hindrance = "in_use"     // Detail is the kind of use, and may name a client
	Used       Hindrance = "used"       // likewise
	Unmeasured Hindrance = "unmeasured" // Detail names the node that has not told its use
	Unwatched  Hindrance = "unwatched"  // a leader or a node has started less than the idle time ago
	Deploying  Hindrance = "deploying"
	Unsteady   Hindrance = "unsteady"
	Needed     Hindrance = "needed" // Detail is what needs it
	Unfit      Hindrance = "unfit"  // Detail says why its spec cannot sleep
	Deaf       Hindrance = "deaf"
	HasData    Hindrance = "has_data" // Detail has the paths of anonymous volumes
)

// Awake says why a service has not fallen asleep. The zero value means that nothing hinders it.
type Awake struct {
	Hindrance Hindrance
	Detail    string `json:",omitempty"`
	// At is when the use was seen.
	At time.Time `json:",omitzero"`
}

// String returns the text for the status of a task, or "".
func (a Awake) String() string {
	ago := max(time.Since(a.At), 0).Round(time.Second)
	text := map[Hindrance]string{
		InUse:      fmt.Sprintf("%s was open at the last check, %v ago", a.Detail, ago),
		Used:       fmt.Sprintf("last used %v ago, by %s", ago, a.Detail),
		Unmeasured: "node " + a.Detail + " cannot tell whether it is used; see `meshctl problems`, and the log of meshd there",
		Unwatched:  "its idle time has begun again, because a leader was elected or meshd has restarted",
		Deploying:  "a deploy or an update has not finished",
		Unsteady:   "a replica is missing, starts or stops, or its node would not take it again",
		Needed:     "because of " + a.Detail,
		Unfit:      a.Detail,
		Deaf:       "it listens on no TCP port, so no client could wake it. It sleeps only while all services that depend on it sleep",
		HasData:    "sleep would lose the data in " + a.Detail + ". Mount a named volume there, or a tmpfs if the data is disposable",
	}[a.Hindrance]
	if text == "" {
		return ""
	}
	return AwakeText + text
}
