package report

// Sleeping is the message in the status of a task that is prepared, and starts when its service wakes.
const Sleeping = "sleeping"
