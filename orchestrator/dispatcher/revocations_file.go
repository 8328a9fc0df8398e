package dispatcher

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"slices"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// loadRevocations returns those that were open when this manager stopped.
func (d *Dispatcher) loadRevocations() (open []*Revocation) {
	data, err := os.ReadFile(d.cfg.RevocationsFile)
	if err == nil {
		d.revoked.saved, err = data, json.Unmarshal(data, &open)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.cfg.Logger.Warn("cannot read open revocations", "error", err)
		return nil
	}
	return open
}

// saveRevocations stores those that wait for an absent node, so a healthy cluster writes nothing. The caller holds d.revoked.mu.
func (d *Dispatcher) saveRevocations() {
	absent := func(n protocol.MissingNode) bool {
		return n.Reason == protocol.NodeDown || n.Reason == protocol.NodeSilent
	}
	late := slices.DeleteFunc(slices.Clone(d.revoked.open), func(r *Revocation) bool {
		return r.Names == nil || !slices.ContainsFunc(r.Missing, absent)
	})
	if d.cfg.RevocationsFile == "" || len(late) == 0 && d.revoked.saved == nil {
		return
	}
	data, err := json.Marshal(late)
	if err == nil && !bytes.Equal(data, d.revoked.saved) {
		err = durable.WriteFile(d.cfg.RevocationsFile, data)
	}
	if err != nil {
		d.cfg.Logger.Warn("cannot save open revocations", "error", err)
		return
	}
	d.revoked.saved = data
}
