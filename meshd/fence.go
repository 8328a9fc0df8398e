package meshd

import "github.com/meshd/meshd/orchestrator/fence/guard"

// GuardCommand is the first argument with which meshd starts itself as the process that stops fenced tasks when their leases run out.
// It is for internal use.
const GuardCommand = guard.Command

// ServeGuard runs that process. args are the arguments after GuardCommand.
func ServeGuard(args []string) error { return guard.Serve(args) }
