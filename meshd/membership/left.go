package membership

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/node"
)

// The only manager has the only copy of the cluster's secrets, and some installers make it leave without asking. So its state is set aside
// for some time. The directory has the form of restoredDir, and a locked state stays encrypted.

const (
	// leftPrefix begins the name of such a directory, and the time of leaving in leftLayout ends it.
	leftPrefix, leftLayout = "left-", "20060102-150405.000"
	// leftTime is how long the directory stays.
	leftTime = 7 * 24 * time.Hour
	// leftMinimum is how long it stays after the daemon has started, whose clock may be wrong at first.
	leftMinimum = time.Hour
)

// wasOnlyManager reports whether this machine has the state of a manager, and knows no other one. n is nil if the node does not run.
func (m *Membership) wasOnlyManager(n *node.Node) bool {
	if n != nil && n.Manager != nil {
		return len(n.Manager.Members()) == 1
	}
	if _, err := os.Stat(m.cfg.Dir.Raft()); err != nil {
		return false
	}
	rec, err := node.Load(m.cfg.Dir)
	return err != nil || rec != nil && !slices.ContainsFunc(rec.Managers, func(p swarm.Peer) bool { return p.NodeID != rec.NodeID })
}

// setAside moves the state of a stopped manager to a directory of its own.
func (m *Membership) setAside() error {
	now := time.Now().UTC()
	from, to := m.cfg.Dir, m.below(leftPrefix+now.Format(leftLayout))
	if err := os.Mkdir(string(to), 0o700); err != nil {
		return fmt.Errorf("set the state of the only manager aside: %w", err)
	}
	parts := []func(node.Dir) string{node.Dir.Record, node.Dir.Certificates, node.Dir.Raft}
	for i, part := range parts {
		if err := os.Rename(part(from), part(to)); err != nil && !errors.Is(err, os.ErrNotExist) {
			for _, moved := range parts[:i] { // so that the node goes on as it was
				err = errors.Join(err, os.Rename(moved(to), moved(from)))
			}
			return fmt.Errorf("set the state of the only manager aside in %s: %w", to, err)
		}
	}
	m.log.Warn("state of the only manager set aside", "directory", to)
	m.expireLeft(string(to), now.Add(leftTime), 0)
	return errors.Join(durable.SyncDir(string(to)), durable.SyncDir(string(from)))
}

// findLeft calls expireLeft for the directories that an earlier run of the daemon has set aside.
func (m *Membership) findLeft() {
	entries, _ := os.ReadDir(string(m.cfg.Dir)) // resume reports an unreadable directory
	for _, e := range entries {
		if at, err := time.Parse(leftPrefix+leftLayout, e.Name()); err == nil {
			m.expireLeft(filepath.Join(string(m.cfg.Dir), e.Name()), at.Add(leftTime), leftMinimum)
		}
	}
}

// expireLeft lists a directory in the status, and erases it at a time, but not before least has passed. It reads the clock again then.
func (m *Membership) expireLeft(dir string, at time.Time, least time.Duration) {
	timer := time.AfterFunc(max(time.Until(at), least), func() {
		if time.Now().Before(at.Round(0)) { // the clock has been set back, and the next start of the daemon decides
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			m.log.Warn("cannot erase the state of a former swarm", "error", err)
		}
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.left = append(m.left, leftState{dir, at, timer})
}

// leftState is a directory that setAside has made.
type leftState struct {
	dir   string
	until time.Time
	timer *time.Timer
}

func (m *Membership) leftStates() []leftState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.left
}

// leftWarnings says how to restore or erase each of the directories that still exist.
func (m *Membership) leftWarnings() (out []string) {
	for _, l := range m.leftStates() {
		if _, err := os.Stat(l.dir); err == nil {
			out = append(out, fmt.Sprintf(`this node has left a swarm as its only manager, and keeps its state until %s. `+
				`To restore it in place of the present state, run "mv -T %s %s" and restart meshd. To erase it, run "rm -r %[2]s"`,
				l.until.Format(time.DateOnly), l.dir, m.below(restoredDir)))
		}
	}
	return out
}
