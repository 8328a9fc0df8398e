package mirror

import (
	"context"
	"errors"
	"io"
	"net"
	"time"
)

// ErrChanged means that something wrote to the source during the last pass.
var ErrChanged = errors.New("changed during the last pass of the copy")

// progressEvery is the time between two reports of progress.
const progressEvery = 200 * time.Millisecond

// Pass holds the options of one pass.
type Pass struct {
	// Rate limits the bytes per second that the sender sends, if it is positive.
	Rate int64
	// Last tells the sender that nothing should write to the tree. It returns ErrChanged if it sees a change, but cannot see all.
	Last bool
	// Reserve is the number of bytes that must stay free on the receiver's disk.
	Reserve int64
	// Progress is called several times a second while the pass advances, if it is set.
	Progress func(Stats)
}

// Stats says how far a pass has got. A receiver has them from the sender.
type Stats struct {
	// Entries and Bytes count what was sent or found unchanged. Holes and further hard links have no bytes.
	Entries, Bytes int64
	// Sent is the data that was transferred, in bytes.
	Sent int64
	// Changed counts the entries that were removed, or could not be skipped.
	Changed int64
}

func (p Pass) report(s Stats) {
	if p.Progress != nil {
		p.Progress(s)
	}
}

// due reports whether it is time for the next report of progress, and if so updates last.
func due(last *time.Time) bool {
	if time.Since(*last) < progressEvery {
		return false
	}
	*last = time.Now()
	return true
}

// Copy runs a pass between two trees on this machine.
func Copy(ctx context.Context, from *Sender, to *Receiver, p Pass) (Stats, error) {
	a, b := net.Pipe()
	received := make(chan error)
	go func() {
		_, err := to.Receive(ctx, b, Pass{Reserve: p.Reserve})
		received <- err
	}()
	stats, err := from.Send(ctx, a, p)
	if other := <-received; err == nil || fromPeer(err) {
		err = other
	}
	return stats, err
}

// turn lets one pass run at a time.
type turn chan struct{}

// run runs a pass and closes its connection.
func (t turn) run(ctx context.Context, conn io.ReadWriteCloser, rate int64, pass func(*wire) error) error {
	defer conn.Close()
	select {
	case t <- struct{}{}:
		defer func() { <-t }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	w := newWire(conn, throttle(ctx, conn, rate))
	err := pass(w)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	} else if err != nil {
		w.fail(err)
	}
	return err
}
