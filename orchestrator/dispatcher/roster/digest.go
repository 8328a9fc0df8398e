package roster

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"slices"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// keptDigests is the number of earlier states of the nodes from which a session can resume.
const keptDigests = 256

// nodeDigests names recent states of the roster's nodes by their content. Positions in the roster's log differ between
// managers, but digests do not, so a node can tell one manager what another one has sent it.
type nodeDigests struct {
	hashes []nodeHash // sorted by ID
	dirty  bool       // whether hashes changed since the last record
	recent []digestAt // oldest first
}

type nodeHash struct {
	id   string
	hash [sha256.Size]byte
}

// digestAt is the digest of the nodes at a position of the roster's log.
type digestAt struct {
	digest   string
	position uint64
}

func (d *nodeDigests) find(id string) (int, bool) {
	return slices.BinarySearchFunc(d.hashes, id, func(h nodeHash, id string) int { return cmp.Compare(h.id, id) })
}

// put adds or replaces a node.
func (d *nodeDigests) put(n protocol.Node) {
	text, _ := json.Marshal(n) // its fields cannot fail
	i, found := d.find(n.ID)
	if !found {
		d.hashes = slices.Insert(d.hashes, i, nodeHash{id: n.ID})
	}
	d.hashes[i].hash, d.dirty = sha256.Sum256(text), true
}

func (d *nodeDigests) remove(id string) {
	if i, found := d.find(id); found {
		d.hashes, d.dirty = slices.Delete(d.hashes, i, i+1), true
	}
}

// record computes the digest after changes, and stores it with the position of the log.
func (d *nodeDigests) record(position uint64) {
	if !d.dirty {
		return
	}
	all := sha256.New()
	for i := range d.hashes {
		all.Write(d.hashes[i].hash[:])
	}
	if len(d.recent) == keptDigests {
		d.recent = slices.Delete(d.recent, 0, 1)
	}
	d.recent, d.dirty = append(d.recent, digestAt{base64.RawStdEncoding.EncodeToString(all.Sum(nil)), position}), false
}

// current returns the newest digest, or "" if there has been no node.
func (d *nodeDigests) current() string {
	if len(d.recent) == 0 {
		return ""
	}
	return d.recent[len(d.recent)-1].digest
}

// position returns the newest position at which the nodes had a digest.
func (d *nodeDigests) position(digest string) (uint64, bool) {
	for _, r := range slices.Backward(d.recent) {
		if r.digest == digest {
			return r.position, true
		}
	}
	return 0, false
}
