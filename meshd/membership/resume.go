package membership

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// When a daemon starts, it resumes the membership that is on disk. Obstacles are often temporary, for example an address that DHCP has
// not assigned yet, or another program on the control port. The daemon keeps trying until it succeeds or the node leaves the swarm.

// minResumePause and maxResumePause are the shortest and the longest pause between two attempts. Each attempt reads all of a manager's state.
const minResumePause, maxResumePause = time.Second, 30 * time.Second

// Resume makes the first attempt to resume the membership on disk. Pass its error to Run, which tries again.
func (m *Membership) Resume() error {
	defer close(m.lock.resumed)
	m.findLeft()
	return m.tryResume()
}

// Run repeats the attempt until it succeeds, and again after an unlock, until ctx ends. err is the error of Resume.
func (m *Membership) Run(ctx context.Context, err error) error {
	backoff := tick.Backoff{Min: minResumePause, Max: maxResumePause}
	for attempt := 1; ; attempt++ {
		var due <-chan time.Time
		switch {
		case errors.Is(err, certs.ErrLocked):
			m.log.Warn("this manager is locked, waiting for \"docker swarm unlock\"")
		case errors.Is(err, rpc.ErrClone): // a user decides
		case err != nil:
			pause := backoff.Delay(attempt)
			m.log.Error("cannot rejoin swarm, trying again", "in", pause, "error", err)
			due = time.After(pause)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-m.unlocked:
			attempt = 1
		case <-due:
		}
		if err = m.tryResume(); err == nil && m.Status().State == swarm.LocalNodeStateActive { // otherwise the node has left
			m.log.Info("rejoined swarm")
		}
	}
}

// tryResume makes one attempt, unless the node is already in a swarm.
func (m *Membership) tryResume() error {
	defer m.lock.resume()()
	if n, failure := m.state(); n != nil || errors.Is(failure, rpc.ErrClone) {
		return nil
	}
	err := m.resume(m.unlockKey())
	m.setFailure(err)
	return err
}

// resume starts the node that the Record on disk describes, if there is one.
func (m *Membership) resume(unlock certs.UnlockKey) error {
	return m.resumeWith(unlock, nil)
}

// resumeWith is resume. If named is not nil, a user has confirmed that this machine is the node, at those addresses.
func (m *Membership) resumeWith(unlock certs.UnlockKey, named *node.Readdress) error {
	if err := m.installRestored(); err != nil {
		return err
	}
	rec, err := node.Load(m.cfg.Dir)
	if err != nil || rec == nil {
		return err
	}
	vault, err := certs.OpenVault(m.cfg.Dir.Raft(), unlock, false)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // workers have no vault
		return err
	}
	k, err := certs.Load(m.cfg.Dir.Certificates(), vault)
	if err != nil {
		return fmt.Errorf("read this node's certificate: %w", err)
	}
	if vault, err = m.endDemotion(k, vault); err != nil {
		return err
	}
	former, to := *rec, node.Readdress{}
	if named != nil {
		former, to = rec.Confirmed(), *named
	}
	if former.Clone != "" {
		return m.holdBack(former, k, vault)
	}
	now, err := former.AtCurrentAddress(to) // the addresses may have changed while the daemon was stopped
	if err != nil {
		return err
	}
	cfg := m.cfg.Config
	cfg.Resumed, cfg.NewAddress = true, !now.SameAddresses(*rec) || now.LacksAddress() || rec.OtherHardware(cfg) || rec.Clone != ""
	return m.startUnlessClone(cfg, former, now, k, vault)
}

// startUnlessClone starts the node of rec, or holds this machine back. former is the record that the cluster knows.
func (m *Membership) startUnlessClone(cfg node.Config, former, rec node.Record, k *certs.Keeper, vault *certs.Vault) error {
	if err := node.CheckMachine(m.ctx, cfg, former, rec, k); errors.Is(err, rpc.ErrClone) {
		former.Clone = err.Error()
		return m.holdBack(former, k, vault)
	} else if err != nil {
		return err
	}
	n, err := node.Open(cfg, rec, k, vault)
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("%w; if this machine's address has changed, run: meshctl swarm reconnect --advertise-addr ADDRESS", err)
	} else if err != nil {
		return err
	}
	m.start(n)
	return nil
}

// endDemotion removes a manager's state on disk if this node has become a worker, since the daemon may have stopped before that. It
// returns the vault, or nil if it is removed.
func (m *Membership) endDemotion(k *certs.Keeper, vault *certs.Vault) (*certs.Vault, error) {
	if vault == nil || k.Identity().Role == certs.RoleManager {
		return vault, nil
	}
	return nil, m.forgetRaft(k)
}

// Unlock implements api.Node.
func (m *Membership) Unlock(_ context.Context, text string) error {
	release, err := m.lock.request(m.ctx)
	if err != nil {
		return err
	}
	defer release()
	if m.Status().State != swarm.LocalNodeStateLocked {
		return rpc.Errorf(errdefs.ErrConflict, "swarm is not locked")
	}
	key, err := certs.ParseUnlockKey(text)
	if err != nil || key == nil {
		return rpc.Errorf(errdefs.ErrInvalidArgument, "%v", errUnlockKey)
	}
	err = m.resume(key)
	if errors.Is(err, certs.ErrUnlockKey) {
		return errUnlockKey
	}
	m.setUnlockKey(key)
	if m.setFailure(err); errors.Is(err, rpc.ErrClone) {
		return err
	}
	if err != nil {
		tick.Wake(m.unlocked) // Run tries again after this request
		return fmt.Errorf("the key is correct, but this node cannot rejoin its swarm yet and keeps trying: %w", err)
	}
	m.log.Info("manager unlocked")
	return nil
}

// errUnlockKey has Docker's text and status for a key that is well-formed but wrong.
var errUnlockKey = rpc.Errorf(errdefs.ErrUnauthenticated, "swarm could not be unlocked: invalid key provided")
