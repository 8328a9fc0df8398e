package overlimit

import "strings"

// The names of the limits. They appear in metrics, and nodes report them to the managers, so they must not change.
const (
	Affinities      = "affinities"
	Fragments       = "fragments"
	HeldConnections = "held_connections"
	Multicast       = "multicast"
	PolicyAddresses = "policy_addresses"
	SourcePorts     = "source_ports"
	UDPFlows        = "udp_flows"
	UDPSessions     = "udp_sessions"

	DNSBacklog     = "dns_backlog"
	DNSConnections = "dns_connections"
	DNSForwards    = "dns_forwards"
	DNSRecords     = "dns_records"

	HTTPCalls          = "http_calls"
	HTTPConnections    = "http_connections"
	HTTPHeaderSize     = "http_header_size"
	HTTPHeaderTime     = "http_header_time"
	HTTPPasswords      = "http_passwords"
	HTTPRateClients    = "http_rate_clients"
	HTTPRequests       = "http_requests"
	HTTPResponseHeader = "http_response_header"
	HTTPRetries        = "http_retries"
	HTTPStall          = "http_stall"
	HTTPWaiting        = "http_waiting"
)

// OfProxy reports whether the HTTP proxy enforces a limit. It is a process of its own.
func OfProxy(limit string) bool { return strings.HasPrefix(limit, "http_") }

// Description explains a limit to users.
type Description struct {
	// Threshold is the number of events within a minute that make a problem. It is zero if they never do.
	Threshold uint64
	// Effect completes a sentence that begins with "the node has".
	Effect string
	// Remedy is the way out.
	Remedy string
}

// often is the threshold of limits that scanners or lost packets reach now and then.
const often = 100

const (
	raiseForClient = "if many users share that address, give the node more memory, or spread them over more nodes. " +
		"If it is a load balancer, declare it as a trusted proxy; docs/http.md says how"
	fewerQueries = "let the program cache its lookups or make fewer at a time, or spread it over more tasks"
)

var descriptions = map[string]Description{
	Affinities: {
		1, "no room to remember more clients for mesh.lb.affinity, so further ones keep their task only until the tasks change",
		"shorten mesh.lb.affinity, or spread the clients over more nodes",
	},
	Fragments: {
		often, "dropped fragments whose first part was lost, late or evicted",
		"send datagrams that fit the MTU of the network, or use TCP",
	},
	HeldConnections: {
		1, "held too many connections for a service that wakes, so further clients wait for their own retransmissions",
		"make the service start faster, or keep it awake by removing mesh.idle",
	},
	Multicast: {
		1, "dropped multicast packets of a container that causes too many copies in a second",
		"send fewer packets, or give the receivers a smaller network of their own",
	},
	PolicyAddresses: {
		1, "forgotten or refused addresses that a task may connect to, because it has resolved too many",
		"in mesh.allow.to, allow a range of addresses instead of their names, or spread the work over more tasks",
	},
	SourcePorts: {
		often, "dropped new connections for which it found no free source port or no memory",
		"let the clients reuse their connections, or run more tasks",
	},
	UDPFlows: {},
	UDPSessions: {
		often, "forgotten UDP flows for lack of room, so their clients may have moved to another task",
		"remove mesh.lb from the service, so that a hash chooses the task, or restart meshd with a higher --max-connections",
	},

	DNSBacklog:     {1, "dropped DNS queries of a container that sends them faster than they are answered", fewerQueries},
	DNSConnections: {1, "closed DNS connections of a container that has too many over TCP", fewerQueries},
	DNSForwards: {
		1, "refused DNS queries of a container that waits for too many answers from outside",
		"check that the name servers respond quickly. If they do, " + fewerQueries,
	},
	DNSRecords: {
		1, "refused a DNS answer that is too large for network policy to check",
		"give the name fewer records, or allow outside in mesh.allow.to",
	},

	HTTPCalls: {
		1, "refused calls of a container that has too many connections or requests at a time",
		"limit the program's concurrent calls, or spread it over more tasks",
	},
	HTTPConnections: {1, "refused HTTP connections of a client that has too many", raiseForClient},
	HTTPHeaderSize: {
		often, "refused HTTP requests whose headers are too large",
		"use smaller cookies and tokens, or publish a port instead of a host name",
	},
	HTTPHeaderTime: {},
	HTTPPasswords: {
		often, "refused logins of a client that has sent too many wrong passwords in a minute",
		"correct the password of that client, or keep it out with mesh.http.allow",
	},
	HTTPRateClients: {
		1, "forgotten clients of a rate limit, because it has too many",
		"give the rate limit a shorter period, or spread the clients over more nodes",
	},
	HTTPRequests: {1, "refused HTTP requests of a client that has too many at a time", raiseForClient},
	HTTPResponseHeader: {
		1, "refused HTTP responses whose headers are too large",
		"let the service send smaller headers, or publish a port instead of a host name",
	},
	HTTPRetries: {},
	HTTPStall:   {},
	HTTPWaiting: {
		1, "refused HTTP requests, because too many were waiting for a task",
		"run a second replica or update with the order start-first, so that the service always has a task",
	},
}

// Describe returns the description of a limit, or zero if this version does not know it.
func Describe(limit string) Description { return descriptions[limit] }
