package report

import "time"

// Denials lists connections that network policy does not allow, the latest last.
type Denials struct {
	Denials []Denial
	// Gaps says why the list may be incomplete.
	Gaps []string
}

// Denial counts connections with the same ends and port on one node.
type Denial struct {
	Node, From, To string
	// Port is like "443/tcp", or "icmp", "lookup" for a DNS query, or "various".
	Port string
	// Verdict is "refused", or "audited" if the connections have passed only because of audit mode.
	Verdict, Reason string
	Count           uint64
	First, Last     time.Time
}
