package stacks

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// Specs is a stack in the types of the API. Services and networks are listed by their keys in the file.
type Specs struct {
	Name     string
	Services map[string]*Service
	Networks map[string]Network
	// Objects has the secrets and configs that are not external.
	Objects map[Object]swarm.SecretSpec
}

// Service is a service of a stack. It refers to secrets and configs by name only.
type Service struct {
	swarm.ServiceSpec
	// Restart replaces the tasks even if nothing has changed. Recreate also gives them the files of their image again.
	Restart, Recreate bool
	// BoundOnHost is set if a port in mode host has an address.
	BoundOnHost bool
}

// Network is a network that a service of the stack uses.
type Network struct {
	client.NetworkCreateOptions
	Name     string
	External bool
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
