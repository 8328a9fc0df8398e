package report

const (
	// Sleeping is the message in the status of a task that is prepared, and starts when its service wakes.
	Sleeping = "sleeping"
	// WakePath is followed by SERVICE, SERVICE.SLOT or the ID of a task. The response to a POST begins when such a task runs, and the
	// service stays awake until the client closes it.
	WakePath = "/mesh/wake/"
)
