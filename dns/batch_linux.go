package dns

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// batchSize is the maximum number of datagrams per system call.
	batchSize = 16
	// querySize is the size of the receive buffer for one query. Longer queries are truncated.
	querySize = 4096
	// maxReceives limits the system calls of one read. That many can drain a full receive buffer.
	maxReceives = 256
)

// rawAddr is a client's address as the kernel returns it.
type rawAddr [unix.SizeofSockaddrInet6]byte

// batch receives queries and sends answers with few system calls (recvmmsg(2), sendmmsg(2)).
// Without load, a batch is a single query. While more queries wait than fit into a batch, the backlog
// selects them round-robin by client. A batch is used by one goroutine and does not allocate.
type batch struct {
	raw syscall.RawConn
	// recv and send are the callbacks for raw. They are stored because creating them for each
	// call would allocate.
	recv, send func(fd uintptr) bool
	// err and done are the results of the last system call.
	err  syscall.Errno
	done int
	// poll makes recv return without waiting for queries.
	poll bool

	in, out       [batchSize]mmsghdr
	inIO, outIO   [batchSize]unix.Iovec
	addrs         [batchSize]rawAddr
	queries       [batchSize][querySize]byte
	answers       [batchSize][]byte
	first, queued int // answers out[first:queued] are still to be sent

	backlog backlog
	// refused has the client of each query for which the backlog had no room.
	refused []netip.Addr
	// dropped is the number of queries for which the socket had no room, as of the last call of takeDrops.
	dropped uint32
}

// mmsghdr is struct mmsghdr of recvmmsg(2).
type mmsghdr struct {
	hdr unix.Msghdr
	len uint32
}

func newBatch(conn *net.UDPConn) (*batch, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	b := &batch{raw: raw}
	for i := range batchSize {
		b.answers[i] = make([]byte, 0, ednsSize)
		b.inIO[i].Base = &b.queries[i][0]
		b.inIO[i].SetLen(querySize)
		b.in[i].hdr.Iov, b.in[i].hdr.Name = &b.inIO[i], &b.addrs[i][0]
		b.in[i].hdr.SetIovlen(1)
		b.out[i].hdr.Iov = &b.outIO[i]
		b.out[i].hdr.SetIovlen(1)
	}
	b.recv = func(fd uintptr) bool { return b.call(unix.SYS_RECVMMSG, fd, b.in[:]) || b.poll }
	b.send = func(fd uintptr) bool { return b.call(unix.SYS_SENDMMSG, fd, b.out[b.first:b.queued]) }
	return b, nil
}

// call reports whether the socket was ready.
func (b *batch) call(trap, fd uintptr, msgs []mmsghdr) bool {
	n, _, err := unix.Syscall6(trap, fd, uintptr(unsafe.Pointer(&msgs[0])), uintptr(len(msgs)), unix.MSG_DONTWAIT, 0, 0)
	b.done, b.err = int(n), err
	return err != unix.EAGAIN
}

// read waits for queries and returns their number.
func (b *batch) read() (int, error) {
	b.first, b.queued = 0, 0
	if b.backlog.empty() {
		n, err := b.receive(false)
		if err != nil || n < batchSize { // no other queries are waiting
			return n, err
		}
		b.postpone(n)
	}
	for range maxReceives {
		n, err := b.receive(true)
		if err != nil {
			break // if the error persists, the next read returns it
		}
		b.postpone(n)
		if n < batchSize {
			break
		}
	}
	n := 0
	for ; n < batchSize && !b.backlog.empty(); n++ {
		b.in[n].len = uint32(b.backlog.take(b.queries[n][:], &b.addrs[n]))
		b.in[n].hdr.Namelen = b.addrs[n].size()
	}
	return n, nil
}

// receive returns the number of queries that it has received. If poll is true, it does not wait for any.
func (b *batch) receive(poll bool) (int, error) {
	for i := range b.in {
		b.in[i].hdr.Namelen = unix.SizeofSockaddrInet6
	}
	b.poll = poll
	if err := b.raw.Read(b.recv); err != nil {
		return 0, err
	}
	if b.err == unix.EAGAIN {
		return 0, nil
	}
	if b.err != 0 {
		return 0, os.NewSyscallError("recvmmsg", b.err)
	}
	return b.done, nil
}

// postpone moves the first n queries to the backlog.
func (b *batch) postpone(n int) {
	for i := range n {
		packet, from := b.query(i)
		if !b.backlog.add(clientOf(from), packet, &b.addrs[i]) {
			b.refused = append(b.refused, clientOf(from))
		}
	}
}

// takeDrops returns the number of queries that the kernel has dropped since the last call, because the socket's buffer was full.
func (b *batch) takeDrops() uint32 {
	var info [unix.SK_MEMINFO_VARS]uint32
	var errno syscall.Errno
	size := uint32(unsafe.Sizeof(info))
	err := b.raw.Control(func(fd uintptr) {
		_, _, errno = unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	})
	if err != nil || errno != 0 { // the socket is closed
		return 0
	}
	before := b.dropped
	b.dropped = info[unix.SK_MEMINFO_DROPS]
	return b.dropped - before
}

// size returns the length of the address in bytes.
func (a *rawAddr) size() uint32 {
	if binary.NativeEndian.Uint16(a[:]) == unix.AF_INET {
		return unix.SizeofSockaddrInet4
	}
	return unix.SizeofSockaddrInet6
}

// query returns the i-th query. It is valid until the next read.
func (b *batch) query(i int) (packet []byte, from netip.AddrPort) {
	name := b.addrs[i][:]
	port := binary.BigEndian.Uint16(name[2:])
	if binary.NativeEndian.Uint16(name) == unix.AF_INET {
		return b.queries[i][:b.in[i].len], netip.AddrPortFrom(netip.AddrFrom4([4]byte(name[4:8])), port)
	}
	addr := netip.AddrFrom16([16]byte(name[8:24]))
	if scope := binary.NativeEndian.Uint32(name[24:]); scope != 0 {
		addr = addr.WithZone(strconv.FormatUint(uint64(scope), 10))
	}
	return b.queries[i][:b.in[i].len], netip.AddrPortFrom(addr, port)
}

// buffer returns the buffer for the i-th answer.
func (b *batch) buffer(i int) []byte { return b.answers[i][:0] }

func (b *batch) add(i int, answer []byte) {
	if len(answer) == 0 {
		return
	}
	b.answers[i] = answer[:0] // append may have moved it
	m := &b.out[b.queued]
	m.hdr.Name, m.hdr.Namelen = &b.addrs[i][0], b.in[i].hdr.Namelen
	b.outIO[b.queued].Base = &answer[0]
	b.outIO[b.queued].SetLen(len(answer))
	b.queued++
}

// flush sends the queued answers. Answers that cannot be sent are skipped, because clients retry
// lost datagrams. flush returns the last such error.
func (b *batch) flush() (failure error) {
	for b.first < b.queued {
		if err := b.raw.Write(b.send); err != nil {
			return err
		}
		if b.err != 0 {
			failure = os.NewSyscallError("sendmmsg", b.err)
			b.done = 1
		}
		b.first += b.done
	}
	return failure
}
