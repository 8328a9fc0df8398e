package store

import (
	"crypto/rand"
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// Kind is the kind of an object. The values are stored in the raft log and must not change.
type Kind string

// Kinds of objects. Each has a row in kinds.go.
const (
	KindCluster Kind = "cluster"
	KindNode    Kind = "node"
	KindService Kind = "service"
	KindSpec    Kind = "spec"
	KindTask    Kind = "task"
	KindNetwork Kind = "network"
	KindSecret  Kind = "secret"
	KindConfig  Kind = "config"
	KindFile    Kind = "file"
	KindBlock   Kind = "block"
	KindVolume  Kind = "volume"
)

// Object is an object of the store. Stored objects are never modified.
type Object interface {
	Kind() Kind
	Key() string
	meta() *swarm.Meta
	clone() Object
}

// Version returns the raft index of the object's last change, or zero if the object was never
// stored.
func Version(o Object) uint64 { return o.meta().Version.Index }

// UpdatedAt returns the time of the object's last change.
func UpdatedAt(o Object) time.Time { return o.meta().UpdatedAt }

// decodeObject decodes an object in JSON and returns the fields with unknown content.
func decodeObject(k Kind, data []byte) (Object, unknownFields, error) {
	o, err := newObject(k)
	if err != nil {
		return nil, nil, err
	}
	unknown, err := decodeObjectBody(o, unknownField{JSON: data})
	if err != nil {
		return nil, nil, fmt.Errorf("store: decode %s: %w", k, err)
	}
	return o, unknown, nil
}

// idLength is the length of identifiers.
const idLength = 25

// NewID returns a random ID in the format of Swarm: 128 bits as 25 characters in base 36,
// padded with zeros.
func NewID() string {
	const bits = 128
	n, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), bits))
	if err != nil {
		panic("store: no random numbers: " + err.Error()) // crypto/rand never fails on Linux
	}
	id := n.Text(36)
	return strings.Repeat("0", idLength-len(id)) + id
}

// IsID reports whether a text has the format of an ID.
func IsID(id string) bool {
	return len(id) == idLength && strings.Trim(id, "0123456789abcdefghijklmnopqrstuvwxyz") == ""
}
