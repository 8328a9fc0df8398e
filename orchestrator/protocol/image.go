package protocol

// PathImages takes an ImageRequest. Any manager accepts it, and the leader decides if there is one (package sources).
const PathImages = "/v1/images"

// Limits of an ImageRequest.
const (
	// MaxImages limits the images of one request.
	MaxImages = 200
	// MaxImageSources limits the nodes that one attempt to get an image tries.
	MaxImageSources = 10
	maxImageName    = 600
)

// ImageStep is what an ImageRequest asks or reports.
type ImageStep string

// The steps. All but ImageNeeded are about one image.
const (
	// ImageLocate asks where to get the image. The reply may take a moment if others have to go first.
	ImageLocate ImageStep = "locate"
	// ImageBusy says that the transfer from Peer goes on, or that from the registry if Peer is empty.
	ImageBusy ImageStep = "busy"
	// ImageDone says that the sender has the image.
	ImageDone ImageStep = "done"
	// ImageQuit says that the sender has given up.
	ImageQuit ImageStep = "quit"
	// ImagePermit asks whether Peer may have the image. The answer is an error if not.
	ImagePermit ImageStep = "permit"
	// ImageNeeded asks which of the images the cluster still needs.
	ImageNeeded ImageStep = "needed"
)

// ImageRequest is a node's request about images with digests.
type ImageRequest struct {
	Step   ImageStep
	Images []string
	Peer   string `json:",omitempty"`
	// Failed are the nodes that have not delivered the image in this attempt. PullFailed says the same of the registry.
	Failed     []string `json:",omitempty"`
	PullFailed bool     `json:",omitempty"`
}

// Validate implements rpc.Validator.
func (r ImageRequest) Validate() error {
	if len(r.Images) == 0 || len(r.Images) > MaxImages || len(r.Failed) > MaxImageSources {
		return invalid("a request must name 1 to %d images, and at most %d failed nodes", MaxImages, MaxImageSources)
	}
	for _, image := range r.Images {
		if len(image) > maxImageName {
			return invalid("invalid name of an image: %.100q", image)
		}
	}
	for _, word := range append([]string{string(r.Step), r.Peer}, r.Failed...) {
		if len(word) > MaxID {
			return invalid("invalid step or ID of a node: %.100q", word)
		}
	}
	return nil
}

// ImageReply answers an ImageRequest. For ImageLocate, one of Source, Pull and Wait is set, unless nothing is left to try.
type ImageReply struct {
	Source ImageSource `json:",omitzero"`
	// Guess says that Source, or the registry, is not known to have the image.
	Guess bool `json:",omitempty"`
	// Pull lets the node pull from the registry.
	Pull bool `json:",omitempty"`
	// Wait tells users why the node has to ask again.
	Wait string `json:",omitempty"`
	// Needed are the images that the cluster needs.
	Needed []string `json:",omitempty"`
}

// ImageSource is a node to fetch an image from.
type ImageSource struct {
	NodeID, Hostname string
}
