package mirror

import (
	"context"
	"crypto/rand"
	"hash/maphash"
	"io"
	"time"
)

// Sender sends a tree. Between passes it holds only memory. A new Sender reads all files again, but sends only what differs.
type Sender struct {
	dir    string
	shift  Shift
	settle time.Duration
	turn   turn
	index  *index
	// seed makes stamps from versions. It dates from the moment seeded, and a new one makes all stamps invalid.
	seed   maphash.Seed
	seeded Moment
}

// NewSender returns a Sender for a directory.
func NewSender(dir string, shift Shift) *Sender {
	return &Sender{dir: dir, shift: shift, settle: settleTime, turn: make(turn, 1)}
}

// Send runs one pass and closes conn. It returns nil if the receiver has everything on its disk. The copy is exact if nothing has written to
// the tree during this pass.
func (s *Sender) Send(ctx context.Context, conn io.ReadWriteCloser, p Pass) (Stats, error) {
	d := &differ{Sender: s, pass: p}
	err := s.turn.run(ctx, conn, p.Rate, func(w *wire) (err error) {
		d.wire = w
		if d.hasher, err = s.greet(w); err != nil {
			return err
		}
		return d.run(ctx)
	})
	return d.stats, err
}

// greet makes sure that the sender has the receiver's index.
func (s *Sender) greet(w *wire) (*hasher, error) {
	hello, err := w.expect(opHello)
	if err != nil {
		return nil, err
	}
	if s.index == nil || hello.Text == "" || hello.Text != s.index.token {
		s.index = newIndex()
		if err := fetchIndex(w, s.index); err != nil {
			return nil, err
		}
	}
	s.index.token = ""
	return newHasher(hello.Sums)
}

func fetchIndex(w *wire, x *index) error {
	if err := w.sendNow(&message{Op: opNeedIndex}); err != nil {
		return err
	}
	for m := new(message); ; {
		if err := w.receive(m); err != nil || m.Op == opEnd {
			return err
		}
		if _, err := x.apply(m); err != nil {
			return err
		}
	}
}

// run sends the changes while it waits for the result, which comes early if the receiver fails.
func (d *differ) run(ctx context.Context) error {
	result := make(chan error)
	go func() {
		_, err := d.wire.expect(opEnd)
		d.wire.conn.Close()
		result <- err
	}()
	token := rand.Text()
	if err := d.sendTree(ctx); err != nil {
		d.wire.fail(err)
		if other := <-result; fromPeer(other) {
			return other
		}
		return err
	}
	if d.wire.sendNow(&message{Op: opEnd, Text: token}) != nil {
		d.wire.conn.Close() // the result says why
	}
	if err := <-result; err != nil {
		return err
	}
	d.index.token = token
	return nil
}

func (d *differ) sendTree(ctx context.Context) error {
	root, err := openRoot(d.dir)
	if err != nil {
		return err
	}
	defer root.close()
	if d.began = newMoment(root, d.settle); d.seeded.stepped() {
		d.seed, d.seeded = maphash.MakeSeed(), d.began
	}
	if err := d.visit(ctx, root, &d.index.root); err != nil {
		return err
	}
	return d.report()
}
