// Package witness implements a process that reports to the managers while meshd is stopped or frozen. It tells them
// that the node's machine is alive, and which of its tasks do not serve requests.
//
// The managers cannot find that out themselves. A router answers connections for a dead machine, a kernel accepts them
// for a paused container, and most tasks have no port that a manager could reach. So the witness runs on the node, and
// authenticates with the node's certificate. It calls the managers as the agent does, which also works behind NAT. The
// daemon controls it with a [Supervisor]:
//
//	daemon                             witness
//	has a session, and starts it  ->   waits in a shell (proc.Standby)
//	writes a line now and then    ->   waits on
//	ends, or is frozen                 becomes the daemon's own program (Serve), and reports
//	has a session again, and
//	replaces the file             ->   exits
//
// A daemon without a session does not stop the previous witness. So the reports continue while meshd fails at each
// start, or waits for its unlock key. The witness gets the node's key through a pipe, because autolock forbids a
// readable copy on the disk. No witness outlives a reboot, and neither do the tasks.
package witness
