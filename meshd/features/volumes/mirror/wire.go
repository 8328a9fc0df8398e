package mirror

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/time/rate"
)

// A pass is this exchange of messages. Each is CBOR after its length in four bytes. Either side can end it with opFail.
//
//	receiver: opHello
//	sender:   opNeedIndex, only if it has another token
//	receiver: its index as changes without data, and opEnd
//	sender:   changes and opProgress, and opEnd
//	receiver: opEnd, when everything is on its disk
type op uint8

const (
	opHello     op = iota + 1 // Sums has the key, and Text the token; another format needs another number
	opNeedIndex               // has no fields
	opCreate                  // Entry has the type, and Bits the block size
	opRemove                  // also removes what is below
	opRename                  // Text is the new name in the same directory
	opData                    // Length bytes follow the message
	opHole                    // Offset and Length
	opComplete                // Entry, Times, Stamp and Inode
	opProgress                // Stats
	opEnd                     // the sender's has the new token in Text
	opFail                    // Text is the error, and Bits has a bit for each of the sentinels
)

const (
	maxMessage = 2 * maxXattrs
	bufferSize = 64 << 10
	// failTimeout limits the attempt to tell the other side of an error.
	failTimeout = 2 * time.Second
)

type message struct {
	Op op `cbor:"1,keyasint"`
	// Path is left out on the wire if it is that of the change before.
	Path   string `cbor:"2,keyasint,omitempty"`
	Entry  Entry  `cbor:"3,keyasint,omitempty"`
	Bits   uint8  `cbor:"4,keyasint,omitempty"`
	Offset int64  `cbor:"5,keyasint,omitempty"`
	Length int64  `cbor:"6,keyasint,omitempty"`
	Sums   []byte `cbor:"7,keyasint,omitempty"`
	// Times has the seconds and nanoseconds of mtime and atime. CBOR's own times lack either range or precision.
	Times [4]int64 `cbor:"8,keyasint,omitzero"`
	Stamp uint64   `cbor:"9,keyasint,omitempty"`
	Inode uint64   `cbor:"10,keyasint,omitempty"`
	Text  string   `cbor:"11,keyasint,omitempty"`
	Stats Stats    `cbor:"12,keyasint,omitzero"`
}

// wire is one side of a pass. One goroutine can send while another receives.
type wire struct {
	conn io.Closer

	out      *bufio.Writer
	encoder  cbor.UserBufferEncMode
	encoded  bytes.Buffer
	sentPath string

	in           *bufio.Reader
	decoder      cbor.DecMode
	buf          []byte
	receivedPath string
}

func newWire(in io.ReadCloser, out io.Writer) *wire {
	w := &wire{conn: in, in: bufio.NewReaderSize(in, bufferSize), out: bufio.NewWriterSize(out, bufferSize)}
	// Names need not be UTF-8. Only invalid options cause errors.
	w.encoder, _ = cbor.EncOptions{String: cbor.StringToByteString}.UserBufferEncMode()
	w.decoder, _ = cbor.DecOptions{ByteStringToString: cbor.ByteStringToStringAllowed}.DecMode()
	return w
}

// send buffers a message, which it may change.
func (w *wire) send(m *message) error {
	if m.Path == w.sentPath {
		m.Path = ""
	} else if m.Path != "" {
		w.sentPath = m.Path
	}
	w.encoded.Reset()
	w.encoded.WriteString("size")
	if err := w.encoder.MarshalToBuffer(m, &w.encoded); err != nil {
		return err
	}
	b := w.encoded.Bytes()
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	_, err := w.out.Write(b)
	return err
}

func (w *wire) sendNow(m *message) error {
	if err := w.send(m); err != nil {
		return err
	}
	return w.out.Flush()
}

// receive reads the next message into m. It returns opFail as an error.
func (w *wire) receive(m *message) error {
	b, err := w.read(4, 4)
	if err == nil {
		b, err = w.read(int64(binary.BigEndian.Uint32(b)), maxMessage)
	}
	if err != nil {
		return err
	}
	*m = message{Path: w.receivedPath}
	if w.decoder.Unmarshal(b, m) != nil {
		return errMessage
	}
	w.receivedPath, m.Entry.Path = m.Path, m.Path
	if m.Op == opFail {
		return &peerError{m.Text, m.Bits}
	}
	return nil
}

func (w *wire) expect(want op) (m message, err error) {
	if err = w.receive(&m); err == nil && m.Op != want {
		err = errMessage
	}
	return m, err
}

// read returns n bytes, which are valid until the next call.
func (w *wire) read(n, limit int64) ([]byte, error) {
	if n < 0 || n > limit {
		return nil, errMessage
	}
	w.buf = slices.Grow(w.buf[:0], int(n))[:n]
	if err := readFull(w.in, w.buf); err != nil {
		return nil, fmt.Errorf("the copy was interrupted: %w", err)
	}
	return w.buf, nil
}

// readFull never returns io.EOF, which callers could take for success.
func readFull(r io.Reader, b []byte) error {
	_, err := io.ReadFull(r, b)
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// fail tells the other side of an error, and closes the connection.
func (w *wire) fail(err error) {
	defer w.conn.Close()
	if fromPeer(err) {
		return
	}
	defer time.AfterFunc(failTimeout, func() { w.conn.Close() }).Stop()
	m := message{Op: opFail, Text: err.Error()}
	for i, sentinel := range sentinels() {
		if errors.Is(err, sentinel) {
			m.Bits |= 1 << i
		}
	}
	_ = w.sendNow(&m) // without it, the other side reports an interruption
}

// sentinels returns the errors that keep their identity on the wire.
func sentinels() []error { return []error{ErrNoSpace, ErrChanged} }

// peerError is an error of the other side.
type peerError struct {
	text      string
	sentinels uint8
}

func fromPeer(err error) bool { return errors.As(err, new(*peerError)) }

func (e *peerError) Error() string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, fmt.Sprintf("the other side of the copy failed: %.1000s", e.text))
}

func (e *peerError) Is(target error) bool {
	i := slices.Index(sentinels(), target)
	return i >= 0 && e.sentinels&(1<<i) != 0
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// throttle limits the bytes per second, in bursts of 50 ms.
func throttle(ctx context.Context, w io.Writer, perSecond int64) io.Writer {
	if perSecond <= 0 {
		return w
	}
	limiter := rate.NewLimiter(rate.Limit(perSecond), int(min(perSecond/20+1, 1<<30)))
	return writerFunc(func(b []byte) (written int, err error) {
		for n := 0; err == nil && written < len(b); written += n {
			part := b[written:min(len(b), written+limiter.Burst())]
			if err := limiter.WaitN(ctx, len(part)); err != nil {
				return written, err
			}
			n, err = w.Write(part)
		}
		return written, err
	})
}
