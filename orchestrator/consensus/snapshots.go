package consensus

import (
	"bufio"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// An encrypted snapshot consists of a random prefix and chunks. Each chunk is sealed separately
// with the nonce prefix | chunk number | last. So changed, reordered, missing and truncated
// chunks are detected (the STREAM construction, Hoang et al. 2015). Only the last chunk may be
// shorter than the others. It may be empty.
const (
	chunkSize   = 64 << 10
	prefixSize  = 15
	snapshotTag = 16 // of XChaCha20-Poly1305
)

// sealedSnapshots encrypts the snapshots of a file snapshot store.
type sealedSnapshots struct {
	files *raft.FileSnapshotStore
	dir   string
	disk  *disk
	// writing is held while raft writes a snapshot, and while snapshots are reencrypted.
	writing mutex
	created atomic.Int64 // when the last snapshot was begun, in milliseconds
}

// Create implements raft.SnapshotStore.
func (s *sealedSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration,
	ci uint64, t raft.Transport,
) (raft.SnapshotSink, error) {
	s.writing.Lock()
	sink, err := s.create(v, index, term, c, ci, t)
	if err != nil {
		s.writing.Unlock()
		return nil, err
	}
	sink.stored = func() error { return s.disk.dropReplaced(index, term) }
	sink.done = sync.OnceFunc(s.writing.Unlock)
	return sink, nil
}

func (s *sealedSnapshots) create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration,
	ci uint64, t raft.Transport,
) (*sealedSink, error) {
	if err := s.disk.sim.beforeWrite(); err != nil {
		return nil, err
	}
	if s.created.Load() == time.Now().UnixMilli() { // raft would give it the same name
		time.Sleep(time.Millisecond) //nolint:forbidigo // it waits for the clock itself
	}
	sink, err := s.files.Create(v, index, term, c, ci, t)
	s.created.Store(time.Now().UnixMilli())
	if err != nil {
		return nil, err
	}
	w, err := newSealWriter(s.disk.aead, sink)
	if err != nil {
		sink.Cancel() // the first error is the cause
		return nil, err
	}
	return &sealedSink{SnapshotSink: sink, w: w, stored: func() error { return nil }, done: func() {}}, nil
}

// List implements raft.SnapshotStore.
func (s *sealedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	list, err := s.files.List()
	for _, m := range list {
		m.Size = plainSize(m.Size)
	}
	return list, err
}

// Open implements raft.SnapshotStore.
func (s *sealedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, rc, err := s.files.Open(id)
	if err != nil {
		return nil, nil, err
	}
	m.Size = plainSize(m.Size) // raft reads this many bytes and sends them to followers
	return m, newSealReader(s.disk.aead, rc), nil
}

// plainSize returns the size of the plaintext in a sealed file of the given size.
func plainSize(sealed int64) int64 {
	body := sealed - prefixSize
	chunks := (body + chunkSize + snapshotTag - 1) / (chunkSize + snapshotTag)
	return max(0, body-chunks*snapshotTag)
}

type sealedSink struct {
	raft.SnapshotSink
	w *sealWriter
	// stored is called when the snapshot is on disk, and done when it is complete or cancelled. Both may be called more than once.
	stored func() error
	done   func()
}

func (s *sealedSink) Write(p []byte) (int, error) { return s.w.Write(p) }

func (s *sealedSink) Close() error {
	defer s.done()
	if err := s.w.finish(); err != nil {
		return errors.Join(err, s.SnapshotSink.Cancel())
	}
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	return s.stored()
}

func (s *sealedSink) Cancel() error {
	defer s.done()
	return s.SnapshotSink.Cancel()
}

// chunkNonce generates the nonces for the chunks of a snapshot.
type chunkNonce struct {
	prefix [prefixSize]byte
	next   uint64
}

func (n *chunkNonce) take(last bool) []byte {
	out := binary.BigEndian.AppendUint64(append([]byte{}, n.prefix[:]...), n.next)
	n.next++
	if last {
		return append(out, 1)
	}
	return append(out, 0)
}

type sealWriter struct {
	aead  cipher.AEAD
	w     io.Writer
	nonce chunkNonce
	buf   []byte
}

func newSealWriter(aead cipher.AEAD, w io.Writer) (*sealWriter, error) {
	s := &sealWriter{aead: aead, w: w, buf: make([]byte, 0, chunkSize)}
	if _, err := rand.Read(s.nonce.prefix[:]); err != nil {
		return nil, err
	}
	_, err := w.Write(s.nonce.prefix[:])
	return s, err
}

// Write keeps a full chunk in the buffer until more data arrives, because it may be the last.
func (s *sealWriter) Write(p []byte) (int, error) {
	total := len(p)
	for len(p) > 0 {
		if len(s.buf) == chunkSize {
			if err := s.flush(false); err != nil {
				return total - len(p), err
			}
		}
		n := min(chunkSize-len(s.buf), len(p))
		s.buf, p = append(s.buf, p[:n]...), p[n:]
	}
	return total, nil
}

func (s *sealWriter) finish() error { return s.flush(true) }

func (s *sealWriter) flush(last bool) error {
	_, err := s.w.Write(s.aead.Seal(nil, s.nonce.take(last), s.buf, nil))
	s.buf = s.buf[:0]
	return err
}

type sealReader struct {
	io.Closer
	aead   cipher.AEAD
	r      *bufio.Reader
	nonce  chunkNonce
	begun  bool
	ended  bool
	sealed []byte
	plain  []byte
}

func newSealReader(aead cipher.AEAD, sealed io.ReadCloser) *sealReader {
	return &sealReader{aead: aead, r: bufio.NewReaderSize(sealed, chunkSize+snapshotTag+1), Closer: sealed}
}

func (s *sealReader) Read(p []byte) (int, error) {
	for len(s.plain) == 0 {
		if s.ended {
			return 0, io.EOF
		}
		if err := s.fill(); err != nil {
			return 0, fmt.Errorf("consensus: read sealed snapshot: %w", err)
		}
	}
	n := copy(p, s.plain)
	s.plain = s.plain[n:]
	return n, nil
}

func (s *sealReader) fill() error {
	if !s.begun {
		if _, err := io.ReadFull(s.r, s.nonce.prefix[:]); err != nil {
			return unexpectedEOF(err)
		}
		s.begun, s.sealed = true, make([]byte, chunkSize+snapshotTag)
	}
	n, err := io.ReadFull(s.r, s.sealed)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return unexpectedEOF(err)
	}
	if err == nil {
		_, err = s.r.Peek(1)
	}
	s.ended = err != nil // no data follows, so this must be the last chunk
	s.plain, err = s.aead.Open(nil, s.nonce.take(s.ended), s.sealed[:n], nil)
	return err
}

// unexpectedEOF converts io.EOF to io.ErrUnexpectedEOF.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
