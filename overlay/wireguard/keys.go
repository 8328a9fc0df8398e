package wireguard

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/meshd/meshd/internal/durable"
)

// PublicKey is what a node announces to its peers about one of its keys.
type PublicKey struct {
	Epoch uint64
	Key   Key
	// Port is the UDP port of the key's device.
	Port uint16
	// MappedPort is the port that a router has given to the device's packets, or zero if that is unknown.
	MappedPort uint16 `json:",omitempty"`
}

// privateKey is one key in the format on disk.
type privateKey struct {
	Epoch uint64
	// Private is the key in base64.
	Private string
	// Since is the time when the key was created.
	Since time.Time
	// Port is the keyring's port, so that a restarted node announces the ports that its devices have. Earlier versions store none.
	Port uint16 `json:",omitempty"`
}

func (k privateKey) parse() (wgtypes.Key, error) { return wgtypes.ParseKey(k.Private) }

// Keyring holds a node's own keys, newest first: one, or two during a rotation. Private keys leave it only for
// devices of this machine. It is not safe for concurrent use.
type Keyring struct {
	path string
	// port is the UDP port of even epochs. Odd ones use the next.
	port uint16
	keys []privateKey
	// public caches the public keys by the text of the private ones, since computing them is the slowest part of Public.
	public map[string]Key
	// unsaved says that the file does not have the keys yet.
	unsaved bool
}

// ErrUnsaved means that the keys have changed, but could not be stored, for example because containers have filled the disk. The next
// call of Follow or Retire tries again.
var ErrUnsaved = errors.New("cannot store this node's WireGuard keys")

// OpenKeyring reads the keys from a file. A missing file is an empty keyring.
func OpenKeyring(path string, port uint16) (*Keyring, error) {
	r := &Keyring{path: path, port: port}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &r.keys)
	}
	for _, k := range r.keys {
		if err == nil {
			_, err = k.parse()
		}
		r.port = cmp.Or(k.Port, r.port)
	}
	if err != nil {
		return nil, fmt.Errorf("this node's WireGuard keys in %s (delete the file to create new ones): %w", path, err)
	}
	return r, nil
}

// Follow creates the key of an epoch if there is none. The previous key is kept until Retire. changed is also valid with ErrUnsaved.
func (r *Keyring) Follow(epoch uint64, now time.Time) (changed bool, err error) {
	if len(r.keys) > 0 && r.keys[0].Epoch == epoch {
		return false, r.save()
	}
	own := slices.IndexFunc(r.keys, func(k privateKey) bool { return k.Epoch == epoch })
	if own >= 0 { // the managers were restored from an older state
		return true, r.keep([]privateKey{r.keys[own]})
	}
	made, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		return false, fmt.Errorf("create a WireGuard key: %w", err)
	}
	keys := []privateKey{{Epoch: epoch, Private: made.String(), Since: now.UTC()}}
	if len(r.keys) > 0 && r.keys[0].Epoch%slots != epoch%slots { // otherwise both keys would have the same device
		keys = append(keys, r.keys[0])
	}
	return true, r.keep(keys)
}

// Move sets the port of even epochs, and reports whether it has changed. The next call of Follow stores it.
func (r *Keyring) Move(port uint16) (changed bool) {
	changed, r.port = r.port != port, port
	r.unsaved = r.unsaved || changed
	return changed
}

// Port returns the port of even epochs, or zero if no key has been stored with one.
func (r *Keyring) Port() uint16 {
	if len(r.keys) == 0 {
		return 0
	}
	return r.keys[0].Port
}

// Retire deletes all keys except the newest.
func (r *Keyring) Retire() error {
	if len(r.keys) < 2 {
		return r.save()
	}
	return r.keep(r.keys[:1:1])
}

// Forget deletes all keys, since the node has left its cluster.
func (r *Keyring) Forget() error {
	if r.keys, r.unsaved = nil, false; r.path == "" {
		return nil
	}
	if err := os.Remove(r.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (r *Keyring) keep(keys []privateKey) error {
	r.keys, r.unsaved = keys, true
	return r.save()
}

func (r *Keyring) save() error {
	if !r.unsaved {
		return nil
	}
	for i := range r.keys {
		r.keys[i].Port = r.port
	}
	data, err := json.MarshalIndent(r.keys, "", "  ")
	if err == nil && r.path != "" {
		if err = os.MkdirAll(filepath.Dir(r.path), 0o700); err == nil {
			err = durable.WriteFile(r.path, data)
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnsaved, err)
	}
	r.unsaved = false
	return nil
}

// Rotating reports whether there are two keys, and since when.
func (r *Keyring) Rotating() (since time.Time, yes bool) {
	if len(r.keys) < 2 {
		return time.Time{}, false
	}
	return r.keys[0].Since, true
}

// Public returns the public keys, newest first.
func (r *Keyring) Public() []PublicKey {
	var out []PublicKey
	public := make(map[string]Key, len(r.keys))
	for _, k := range r.keys {
		key, known := r.public[k.Private]
		if !known {
			private, _ := k.parse() // OpenKeyring has checked it
			key = Key(private.PublicKey())
		}
		public[k.Private] = key
		out = append(out, PublicKey{Epoch: k.Epoch, Key: key, Port: r.portOf(k.Epoch)})
	}
	r.public = public
	return out
}

// Devices returns the keys' devices without peers, newest first.
func (r *Keyring) Devices() []Device {
	var out []Device
	for _, k := range r.keys {
		private, _ := k.parse()
		out = append(out, Device{Name: DeviceName(k.Epoch), Epoch: k.Epoch, Private: Key(private), Port: r.portOf(k.Epoch), Peers: map[Key]Peer{}})
	}
	return out
}

func (r *Keyring) portOf(epoch uint64) uint16 { return r.port + uint16(epoch%slots) }
