package imagesapi

import "github.com/meshd/meshd/orchestrator/images/transfer"

// PinRequest records images of the manager's engine in the cluster.
type PinRequest struct {
	// Images has the IDs by name.
	Images map[string]string
	// DryRun returns the same result and records nothing.
	DryRun bool
}

// References has the references with digests, by the names of the images.
type References map[string]string

// Upload describes an image of a client's engine. The query parameter "name" has its name, tag and digest.
type Upload struct {
	Offer transfer.Offer
	// Layers are those that follow.
	Layers []transfer.Blob
}

// Uploaded is the result of an Upload.
type Uploaded struct {
	// Incomplete asks the client to repeat the upload with all layers.
	Incomplete bool
}
