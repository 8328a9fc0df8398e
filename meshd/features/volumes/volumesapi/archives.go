package volumesapi

// The response to an export may end with these trailers. Their values are escaped like the query of a URL.
const (
	// ExportResult is ExportComplete, or an error.
	ExportResult = "Mesh-Result"
	// ExportWarning says why the archive may not have the data that the user expects.
	ExportWarning = "Mesh-Warning"
)

// ExportComplete is the ExportResult of a complete archive.
const ExportComplete = "complete"

// ImportPlan says what an import would do.
type ImportPlan struct {
	// NodeID and Hostname are those of the node that gets the data.
	NodeID, Hostname string
	// Replaces is the hostname of the node with the volume that is set aside, or empty if the volume is new.
	Replaces string
	// Restarts has the names of the services whose tasks are stopped for a moment.
	Restarts []string
	// Warning says why the import may not have the effect that the user expects, or is empty.
	Warning string `json:",omitempty"`
}
