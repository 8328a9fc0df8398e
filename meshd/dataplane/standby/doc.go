// Package standby answers the DNS queries of containers while meshd is stopped or has crashed.
//
// In the daemon, a [Supervisor] saves the DNS records to a file. It also passes copies of some of the resolver's sockets to a standby
// process. That process is a shell that waits for a pipe to close (see proc.Standby):
//
//	daemon                          standby
//	starts the standby         ->   waits, and reads no query
//	exits for any reason       ->   executes meshd (Serve), and answers from the file
//	the next daemon listens
//	and replaces the file      ->   stops reading queries, and exits
//
// The sockets stay open during both handovers, so queries wait instead of being refused.
//
// Versions of meshd without this package remove the file once they have received the cluster's state. That also ends the standby.
package standby
