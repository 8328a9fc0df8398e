package label

// Labels of services that order the steps of a deploy.
const (
	// After lists the services that a new version waits for: db,migrate:completed.
	After = "mesh.after"
	// PreStart is the command that runs once before a new version starts. The task that runs it has this label with the number of the step.
	PreStart = "mesh.pre-start"
	// Once makes the tasks of a service run to completion once for each version. Its values are true and false.
	Once = "mesh.once"
)

// OneOff marks the task and the container of a one-off command. Its value is the first size of the terminal, such as 80x24, or 0x0.
const OneOff = "mesh.one-off"
