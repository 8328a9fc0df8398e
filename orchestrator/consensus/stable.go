package consensus

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/meshd/meshd/certs"
)

// valueStore is the part of the log file that has raft's term and vote.
type valueStore interface {
	// Get returns errNoValue if the key was never set.
	Get(key []byte) ([]byte, error)
	Set(key, value []byte) error
}

// stableStore stores raft's term and vote. They are encrypted like log entries, because bbolt
// does not detect changed bits, and a manager with a wrong vote could vote twice.
type stableStore struct {
	values valueStore
	disk   *disk
	// voteTerm is the term of a vote whose candidate raft has yet to set.
	voteTerm []byte
}

// The keys of the values that raft stores.
const keyTerm, keyVoteTerm, keyCandidate = "CurrentTerm", "LastVoteTerm", "LastVoteCand"

func stableKeys() []string { return []string{keyTerm, keyVoteTerm, keyCandidate} }

// sealStable encrypts and stores a value.
func sealStable(aead cipher.AEAD, to valueStore, key, value []byte) error {
	sealed, err := certs.Seal(aead, value, stableAAD(key))
	if err != nil {
		return err
	}
	return to.Set(key, sealed)
}

func stableAAD(key []byte) []byte { return append([]byte("meshd stable value 1 "), key...) }

// Get implements raft.StableStore.
func (s *stableStore) Get(key []byte) ([]byte, error) {
	sealed, err := s.values.Get(key)
	if err != nil || len(sealed) == 0 {
		return nil, err // not wrapped, because raft compares the text of errNoValue
	}
	value, err := certs.Unseal(s.disk.aead, sealed, stableAAD(key))
	if err != nil {
		return nil, damagedError(s.disk.path, fmt.Errorf("raft's value %q: %w", key, err))
	}
	return value, nil
}

// Set implements raft.StableStore. It waits until the disk is writable, because raft panics if its term cannot be stored.
//
// Raft sets the term of a vote, and then the candidate. After a crash in between, it would grant the previous candidate a vote in the
// new term without comparing their logs. So the term is written last.
func (s *stableStore) Set(key, value []byte) error {
	if string(key) == keyVoteTerm {
		s.voteTerm = value
		return nil
	}
	if err := s.store(key, value); err != nil || string(key) != keyCandidate || s.voteTerm == nil {
		return err
	}
	term := s.voteTerm
	s.voteTerm = nil
	return s.store([]byte(keyVoteTerm), term)
}

func (s *stableStore) store(key, value []byte) error {
	return s.disk.insist(func() error { return sealStable(s.disk.aead, s.values, key, value) })
}

// GetUint64 implements raft.StableStore.
func (s *stableStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	const size = 8
	if len(value) != size {
		return 0, damagedError(s.disk.path, fmt.Errorf("raft's value %q has %d bytes", key, len(value)))
	}
	return binary.BigEndian.Uint64(value), nil
}

// SetUint64 implements raft.StableStore. It does not write a value that is already stored,
// because raft sets its term at every start, and the disk may be full.
func (s *stableStore) SetUint64(key []byte, value uint64) error {
	if now, err := s.GetUint64(key); err == nil && now == value {
		return nil
	}
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// check reads all values that raft needs.
func (s *stableStore) check() error {
	for _, key := range stableKeys() {
		if _, err := s.Get([]byte(key)); err != nil && !errors.Is(err, errNoValue) {
			return err
		}
	}
	return nil
}
