package meshd

import (
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/meshd/meshd/certs"
)

type diskState string

const (
	diskHealthy diskState = ""
	diskSlow    diskState = "slow"
	diskHung    diskState = "hung"
	diskFull    diskState = "full"
	// diskOff loses the writes that are in progress when the power fails.
	diskOff diskState = "off"
)

// simDisk delays and fails the writes of a manager's raft.
type simDisk struct {
	mu      sync.Mutex
	state   diskState
	delay   time.Duration // of a slow disk
	changed chan struct{}
}

func (d *simDisk) set(state diskState, delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.changed != nil {
		close(d.changed)
	}
	d.state, d.delay, d.changed = state, delay, make(chan struct{})
}

func (d *simDisk) get() (diskState, time.Duration, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.state, d.delay, d.changed
}

func (d *simDisk) write() error {
	for {
		switch state, delay, changed := d.get(); state {
		case diskHealthy:
			return nil
		case diskFull:
			return syscall.ENOSPC
		case diskOff:
			return syscall.EIO
		case diskHung:
			<-changed
		case diskSlow:
			select {
			case <-time.After(delay):
				return nil
			case <-changed:
			}
		}
	}
}

// simKeys are the unlock keys that the administrator has noted.
type simKeys struct{ all []certs.UnlockKey }

// open opens a manager's vault with whichever key fits. k may be nil.
func (k *simKeys) open(dir string) (*certs.Vault, error) {
	vault, err := certs.OpenVault(dir, nil, true)
	if k == nil {
		return vault, err
	}
	for _, key := range slices.Backward(k.all) {
		if errors.Is(err, certs.ErrLocked) || errors.Is(err, certs.ErrUnlockKey) {
			vault, err = certs.OpenVault(dir, key, false)
		}
	}
	return vault, err
}
