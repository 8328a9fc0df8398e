// Package journal records the latest changes of the replicated state as Docker events, and
// passes on new ones. Clients can ask for past events and follow new ones. Each manager
// keeps its own journal. All of them contain the same events, because they are derived
// from the same commits and timestamps. After a restart, a journal is rebuilt from the raft
// log, as far back as the log goes.
//
//	GOROUTINE    OWNS                             ENDS
//	Journal.Run  the watcher, and the last state  with ctx
package journal
