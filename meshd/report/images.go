package report

import "github.com/meshd/meshd/orchestrator/images/transfer"

// Paths of the requests about images without a registry.
const (
	// PinPath takes a PinRequest, and returns the references with digests by name.
	PinPath = "/mesh/images/pin"
	// LocalImagePath returns the reference with a digest for the query parameter "name" without asking a registry, or "" if there is none.
	LocalImagePath = "/mesh/images/local"
	// OfferPath takes an Upload, and returns the layers that the manager lacks.
	OfferPath = "/mesh/images/offer"
	// UploadPath takes an Upload, directly followed by the content of its layers. It returns an Uploaded.
	UploadPath = "/mesh/images/upload"
)

// PinRequest records images of the manager's engine in the cluster.
type PinRequest struct {
	// Images has the IDs by name.
	Images map[string]string
	// DryRun returns the same result and records nothing.
	DryRun bool
}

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
