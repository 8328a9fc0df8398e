// Package standby resolves the names of containers while meshd is stopped or has crashed.
//
// The daemon keeps its names in a file, and gives copies of some of its sockets to a shell, which waits for a pipe to close
// (proc.Standby):
//
//	daemon                          standby
//	starts it                  ->   waits, and reads no query
//	ends, for any reason            becomes the daemon's own program (Serve), and answers from the file
//	(the next daemon) listens
//	replaces the file          ->   takes no further queries, and exits
//
// The sockets are never closed in between, so queries wait instead of being refused.
//
// Versions without this package remove the file once they have a state, which ends the standby too.
package standby
