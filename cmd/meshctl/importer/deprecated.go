package importer

// How is the former name of Strategy.
//
// Deprecated: use Strategy.
type How = Strategy

// Back is the former name of MovedServices.
//
// Deprecated: use MovedServices.
func Back(from, to Swarm, sel Selection) ([]Service, error) { return MovedServices(from, to, sel) }
