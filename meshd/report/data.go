package report

// NewData is the request that changes the data of a secret or a config.
type NewData struct{ Data []byte }

// DataUpdate is the response to NewData.
type DataUpdate struct {
	// Changed is false if the object already had the data.
	Changed bool
	// Services are the IDs of the services whose updates bring the data to their tasks.
	Services []string
	Warnings []string
}
