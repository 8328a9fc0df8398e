package gossip

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// Types of memberlist's messages (memberlist, net.go).
const (
	pingMsg         = 0
	indirectPingMsg = 1
	ackMsg          = 2
	suspectMsg      = 3
	aliveMsg        = 4
	deadMsg         = 5
	pushPullMsg     = 6
	compoundMsg     = 7
	userMsg         = 8
	encryptMsg      = 10
	nackMsg         = 11
	crcMsg          = 12
	errMsg          = 13
)

const (
	// encryptionVersion is memberlist's encryption version without padding, the only one that
	// nodes send: version, nonce, ciphertext, tag.
	encryptionVersion = 1
	crcSize           = 5
	// streamHeader is the type of an encrypted message and its length.
	streamHeader = 5
	// minState is a lower bound on the encoded size of a node's state, in bytes.
	minState = 16
	// maxNodeMessage is the longest message about one node in bytes. Nodes send about 120. Memberlist stores
	// names and passes them on, but never drops what does not fit into a packet (1,400 bytes).
	maxNodeMessage = 1024
)

var (
	errNotEncrypted = errors.New("not encrypted with a key of this cluster")
	errMessage      = errors.New("not a message that nodes send")
)

// checker filters the messages that memberlist receives. Memberlist decrypts them a second time, which is cheap and leaves its wire
// format unchanged.
//
// Members have a key, but may be broken or compromised. Memberlist would allocate tens of megabytes for the
// lengths that a short message announces, or to decompress it. Nodes send no compressed messages, and user
// messages only as packets, so all others are rejected.
type checker struct {
	ring *memberlist.Keyring

	mu    sync.Mutex
	keys  [][]byte
	aeads []cipher.AEAD
}

// packet checks a UDP packet without changing it, and returns its plain text.
func (c *checker) packet(encrypted []byte) ([]byte, error) {
	plain, err := c.openPacket(encrypted)
	if err != nil {
		return nil, err
	}
	return plain, checkPacket(plain, true)
}

// hasUpdates reports whether an outgoing packet carries membership updates, alone or piggybacked on another message.
func (c *checker) hasUpdates(encrypted []byte) bool {
	plain, err := c.openPacket(encrypted)
	return err == nil && len(plain) > 0 && bytes.IndexByte([]byte{compoundMsg, suspectMsg, aliveMsg, deadMsg}, plain[0]) >= 0
}

// openPacket decrypts a UDP packet, and removes its checksum.
func (c *checker) openPacket(encrypted []byte) ([]byte, error) {
	plain, err := c.open(encrypted, nil)
	if len(plain) > crcSize && plain[0] == crcMsg {
		plain = plain[crcSize:]
	}
	return plain, err
}

// stream reads an encrypted message of at most limit bytes. It allocates memory for what arrives, not for the
// announced length.
func (c *checker) stream(conn net.Conn, limit int) ([]byte, error) {
	var header [streamHeader]byte
	if _, err := io.ReadFull(conn, header[:1]); err != nil {
		return nil, err
	}
	if header[0] != encryptMsg {
		return nil, errNotEncrypted
	}
	if _, err := io.ReadFull(conn, header[1:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(header[1:])
	if uint64(size) > uint64(limit) {
		return nil, fmt.Errorf("message of %d bytes is larger than the limit of %d", size, limit)
	}
	message := bytes.NewBuffer(header[:])
	if _, err := io.CopyN(message, conn, int64(size)); err != nil {
		return nil, err
	}
	plain, err := c.open(message.Bytes()[streamHeader:], header[:])
	if err != nil {
		return nil, err
	}
	return message.Bytes(), checkStream(plain)
}

// open decrypts a message.
func (c *checker) open(encrypted, additional []byte) ([]byte, error) {
	aeads, err := c.ciphers()
	if err != nil {
		return nil, err
	}
	for _, a := range aeads {
		if len(encrypted) < 1+a.NonceSize()+a.Overhead() || encrypted[0] != encryptionVersion {
			break
		}
		nonce, text := encrypted[1:1+a.NonceSize()], encrypted[1+a.NonceSize():]
		if plain, err := a.Open(nil, nonce, text, additional); err == nil {
			return plain, nil
		}
	}
	return nil, errNotEncrypted
}

// ciphers returns one cipher for each key of the ring.
func (c *checker) ciphers() ([]cipher.AEAD, error) {
	keys := c.ring.GetKeys()
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.EqualFunc(keys, c.keys, bytes.Equal) {
		return c.aeads, nil
	}
	aeads := make([]cipher.AEAD, 0, len(keys))
	for _, k := range keys {
		block, err := aes.NewCipher(k)
		if err != nil {
			return nil, err
		}
		gcm, err := cipher.NewGCM(block)
		if err != nil {
			return nil, err
		}
		aeads = append(aeads, gcm)
	}
	c.keys, c.aeads = slices.Clone(keys), aeads
	return aeads, nil
}

// checkPacket checks the plain text of a UDP packet, or of one part of a compound one.
func checkPacket(plain []byte, compound bool) error {
	if len(plain) == 0 {
		return errMessage
	}
	switch plain[0] {
	case pingMsg, indirectPingMsg, ackMsg, suspectMsg, aliveMsg, deadMsg, nackMsg, userMsg:
		if len(plain) <= maxNodeMessage {
			return nil // these have fixed fields; see gate.NotifyAlive
		}
	case compoundMsg:
		if compound {
			return checkParts(plain[1:])
		}
	}
	return errMessage
}

// checkParts checks a compound message: the number of parts, their lengths, and each part.
func checkParts(p []byte) error {
	if len(p) == 0 || len(p) < 1+2*int(p[0]) {
		return errMessage
	}
	lengths, rest := p[1:1+2*int(p[0])], p[1+2*int(p[0]):]
	for ; len(lengths) > 0; lengths = lengths[2:] {
		n := int(binary.BigEndian.Uint16(lengths))
		if n > len(rest) {
			return errMessage
		}
		if err := checkPacket(rest[:n], false); err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// checkStream checks the plain text of a stream's message.
func checkStream(plain []byte) error {
	if len(plain) == 0 {
		return errMessage
	}
	switch plain[0] {
	case pingMsg, ackMsg, errMsg:
		return nil
	case pushPullMsg:
		return checkState(plain[1:])
	}
	return errMessage
}

// stateHeader and nodeState have the fields of memberlist's own types, in the same order. Msgpack may encode a struct as a
// positional array, and the checker must decode it as memberlist does.
type stateHeader struct {
	Nodes        int
	UserStateLen int
	Join         bool
}

type nodeState struct {
	Name        string
	Addr        []byte
	Port        uint16
	Meta        []byte
	Incarnation uint32
	State       int
	Vsn         []uint8
}

// checkState checks the state of a cluster: a header, followed by each node.
func checkState(p []byte) error {
	dec := codec.NewDecoderBytes(p, &codec.MsgpackHandle{})
	var header stateHeader
	if err := dec.Decode(&header); err != nil {
		return err
	}
	if header.Nodes < 0 || header.Nodes > len(p)/minState || header.UserStateLen != 0 {
		return errMessage
	}
	for range header.Nodes {
		var node nodeState
		start := dec.NumBytesRead()
		if err := dec.Decode(&node); err != nil {
			return err
		}
		if dec.NumBytesRead()-start > maxNodeMessage {
			return errMessage
		}
	}
	return nil
}
