package proxy

import (
	"bufio"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// playField tells the server which play a request belongs to.
const playField = "X-Play"

// play is one performance of an exchange.
type play struct {
	*exchange
	id string
	// toServer and toClient count the bytes of the bodies that have arrived. They are -1 until the head has.
	toServer, toClient progress
	served             chan struct{} // closed when the server is done with it for the first time
	runs               atomic.Int64  // how often the server has got it

	seen observation
}

// observation is what both ends have seen.
type observation struct {
	runs              int
	request, response message
	interim           []message
	noticed           bool // whether the server has noticed that the client has left
}

type progress struct{ next atomic.Int64 }

func (p *progress) set(n int) { p.next.Store(int64(n) + 1) }

// await waits until the head and n bytes have arrived. If they do not, the other end reports that it has stalled.
func (p *progress) await(n int) {
	for end := time.Now().Add(2 * *patience); p.next.Load() <= int64(n) && time.Now().Before(end); {
		time.Sleep(200 * time.Microsecond)
	}
}

func (p *progress) release() { p.set(1 << 40) }

// stage is the server.
type stage struct {
	plays sync.Map
	last  atomic.Int64
}

func (s *stage) add(e *exchange) *play {
	p := &play{exchange: e, id: strconv.FormatInt(s.last.Add(1), 10), served: make(chan struct{})}
	s.plays.Store(p.id, p)
	return p
}

func (s *stage) serve(conn *net.TCPConn) {
	defer conn.Close()
	from := bufio.NewReader(conn)
	for {
		var request message
		conn.SetDeadline(time.Time{})
		if request.readHead(from) != nil {
			return
		}
		conn.SetDeadline(time.Now().Add(*patience))
		found, ok := s.plays.Load(fieldValue(request.fields, playField))
		if !ok {
			return
		}
		p := found.(*play)
		if p.runs.Add(1) > 1 {
			return
		}
		p.seen.request = request
		keep := p.serve(conn, from)
		p.toServer.release()
		if close(p.served); p.server == serverCloses {
			time.Sleep(3 * time.Millisecond)
		}
		if !keep {
			return
		}
	}
}

// serve reads the request's body and responds. It reports whether the connection stays open.
func (p *play) serve(conn *net.TCPConn, from *bufio.Reader) bool {
	w, request := &sender{Conn: conn}, &p.seen.request
	p.toServer.set(0)
	if p.upgrade {
		w.head(&p.response)
		p.tunnel(w, &p.response, request, from, &p.toServer, &p.toClient)
		return false
	}
	if p.expects && !p.refuses {
		w.add("HTTP/1.1 100 Continue\r\n\r\n")
		w.flush()
	}
	var body sync.WaitGroup
	read := func() { request.readBody(from, noBody, p.toServer.set) }
	if p.duplex {
		body.Go(read)
	} else if !p.early && !p.refuses {
		read()
	}
	if p.server == serverDrops || !p.duplex && request.end != "complete" {
		return false
	}
	time.Sleep(p.work)
	p.respond(w, from)
	if p.response.framing == byClose && p.server != serverResets {
		conn.CloseWrite()
	}
	if body.Wait(); p.early {
		read()
	}
	if p.server == serverResets {
		conn.SetLinger(0)
	}
	return p.server == serverStays && !p.refuses && p.client != clientLeaves && p.response.framing != byClose
}

func (p *play) respond(w *sender, from *bufio.Reader) {
	r := &p.response
	for _, s := range p.interim {
		w.head(&s)
	}
	w.head(r)
	sent, asked := 0, 0
	for i, part := range r.parts {
		breaks := i == 1 && (p.server == serverBreaksOff || p.server == serverResets)
		if p.lockstep || p.duplex || breaks {
			w.flush()
			p.toClient.await(sent)
		}
		if breaks {
			return
		}
		if i == 1 && p.client == clientLeaves {
			_, err := from.Peek(1)
			p.seen.noticed = ending(err) == "broken"
			return
		}
		if p.duplex && i < len(p.request.parts) {
			asked += len(p.request.parts[i])
			p.toServer.await(asked)
		}
		w.part(r, i)
		sent += len(part)
	}
	w.end(r)
	w.flush()
}

// tunnel plays one end of an upgraded connection. It sends all, closes its side, and reads until the other end has done the same.
func (p *play) tunnel(w *sender, s *script, received *message, from *bufio.Reader, own, other *progress) {
	var reading sync.WaitGroup
	reading.Go(func() { received.readBody(from, byClose, own.set) })
	sent := 0
	for i, part := range s.parts {
		if p.lockstep {
			w.flush()
			other.await(sent)
		}
		w.part(s, i)
		sent += len(part)
	}
	w.flush()
	w.Conn.(*net.TCPConn).CloseWrite()
	reading.Wait()
}

// client plays a session, on as few connections as it may.
type client struct {
	address string
	conn    *net.TCPConn
	from    *bufio.Reader
}

func (c *client) close() {
	if c.conn != nil {
		c.conn.Close()
	}
	c.conn = nil
}

// play sends the requests at once, and reads their responses.
func (c *client) play(batch []*play) error {
	if c.conn == nil {
		conn, err := net.DialTimeout("tcp", c.address, *patience)
		if err != nil {
			return err
		}
		c.conn, c.from = conn.(*net.TCPConn), bufio.NewReader(conn)
	}
	c.conn.SetDeadline(time.Now().Add(*patience))
	w, continued, open := &sender{Conn: c.conn}, make(chan bool, 10), true
	var sending sync.WaitGroup
	sending.Go(func() {
		for _, p := range batch {
			p.ask(w, continued)
		}
		if w.flush(); batch[0].client == clientHalfCloses || batch[0].client == clientBreaksOff {
			w.Conn.(*net.TCPConn).CloseWrite()
		}
	})
	for _, p := range batch {
		open = p.listen(c, continued) && open && !p.isLast()
	}
	close(continued)
	if sending.Wait(); batch[0].upgrade && batch[0].seen.response.end == "complete" {
		p := batch[0]
		p.tunnel(w, &p.request, &p.seen.response, c.from, &p.toClient, &p.toServer)
	}
	if !open {
		c.close()
	}
	return nil
}

// ask sends the request.
func (p *play) ask(w *sender, continued <-chan bool) {
	r := &p.request
	if p.client == clientHalfCloses { // the last bytes and the FIN leave together, however busy the machine is
		raw, _ := w.Conn.(*net.TCPConn).SyscallConn()
		raw.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_CORK, 1) })
	}
	if w.head(r, field{playField, p.id}); p.upgrade {
		return
	}
	if p.expects {
		if w.flush(); !<-continued {
			return
		}
	}
	sent, answered := 0, 0
	for i, part := range r.parts {
		switch {
		case i == 1 && p.client == clientBreaksOff:
			w.flush()
			p.toServer.await(sent)
			return
		case i == 1 && p.early:
			w.flush()
			p.toClient.await(p.response.size() + 1) // until its end
		case i > 0 && p.duplex:
			w.flush()
			answered += len(p.response.parts[i-1])
			p.toClient.await(answered)
		case p.lockstep && !p.early:
			w.flush()
			p.toServer.await(sent)
		}
		w.part(r, i)
		sent += len(part)
	}
	w.end(r)
}

// listen reads the response. It reports whether the server has left the connection open.
func (p *play) listen(c *client, continued chan<- bool) bool {
	r := &p.seen.response
	var status string
	for {
		*r = message{}
		if r.readHead(c.from) != nil {
			p.toClient.release()
			return false
		}
		_, status, _ = strings.Cut(r.line, " ")
		if status[0] != '1' || strings.HasPrefix(status, "101") {
			break
		}
		if p.seen.interim = append(p.seen.interim, *r); strings.HasPrefix(status, "100") {
			continued <- true
		}
	}
	if p.toClient.set(0); p.upgrade {
		return false
	}
	defer p.toClient.release()
	if p.client == clientLeaves {
		r.readBody(bufio.NewReader(&leaver{c.from, r, len(p.response.parts[0])}), byClose, func(int) {})
		r.end = "left"
		c.conn.Close()
	} else if p.method != "HEAD" && !strings.HasPrefix(status, "204") && !strings.HasPrefix(status, "304") {
		r.readBody(c.from, byClose, p.toClient.set)
	}
	return r.end == "complete" && !strings.EqualFold(fieldValue(r.fields, "Connection"), "close")
}

// leaver ends the input once a part of the body has arrived.
type leaver struct {
	io.Reader
	received *message
	after    int
}

func (l *leaver) Read(into []byte) (int, error) {
	if len(l.received.body) >= l.after {
		return 0, io.EOF
	}
	return l.Reader.Read(into)
}
