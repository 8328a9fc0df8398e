package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"time"
)

// streamProtocol is the protocol that GET /echo upgrades to. The server returns all data.
const streamProtocol = "echo"

// hostHeader is the header with the task's hostname in the response to an upgrade.
const hostHeader = "Sample-Hostname"

// echoStream returns the data that it receives until the client closes the connection.
func echoStream(w http.ResponseWriter, r *http.Request) {
	conn, in, err := upgraded(w, r, streamProtocol)
	if err != nil {
		return
	}
	defer conn.Close()
	_, _ = io.Copy(conn, in) // ends when the client disconnects
}

// upgraded takes over the connection of a request that asks for a protocol. After an error, the client has its answer.
func upgraded(w http.ResponseWriter, r *http.Request, protocol string) (net.Conn, io.Reader, error) {
	if r.Header.Get("Upgrade") != protocol {
		http.Error(w, "missing header Upgrade: "+protocol, http.StatusBadRequest)
		return nil, nil, http.ErrNotSupported
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return nil, nil, err
	}
	name, _ := os.Hostname() // empty after an error
	if _, err := fmt.Fprintf(conn, "HTTP/1.1 %d Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n%s: %s\r\n\r\n",
		http.StatusSwitchingProtocols, protocol, hostHeader, name); err != nil {
		conn.Close()
		return nil, nil, err
	}
	return conn, buffered.Reader, nil
}

// A stream sends streamWords words every streamEvery. It is never idle, but does not disturb other clients.
const (
	streamWords = 512
	streamEvery = 10 * time.Millisecond
)

// stream continuously sends numbers over one connection, and checks that they come back in order.
type stream struct {
	url     string
	timeout time.Duration
	open    sync.Once

	mu             sync.Mutex // guards the following fields
	conn           io.Closer
	host           string // the task
	sent, returned uint64 // the last numbers
	failed         error
	news           chan struct{} // closed and replaced when returned or failed has changed
}

func newStream(url string, timeout time.Duration) *stream {
	return &stream{url: url, timeout: timeout, news: make(chan struct{})}
}

// call waits until the next number to be sent has come back.
func (s *stream) call(ctx context.Context) (string, error) {
	s.open.Do(s.connect)
	s.mu.Lock()
	want := s.sent + 1
	s.mu.Unlock()
	for {
		s.mu.Lock()
		host, returned, failed, news := s.host, s.returned, s.failed, s.news
		s.mu.Unlock()
		switch {
		case failed != nil:
			return "", fmt.Errorf("broke %s: %w", host, failed)
		case returned >= want:
			return host, nil
		}
		select {
		case <-ctx.Done():
			return "", fmt.Errorf("only %[2]d of %[3]d words came back from %[1]s: %[4]w", host, returned, want, ctx.Err())
		case <-news:
		}
	}
}

// connect opens the stream. Its goroutines end with the connection or with the process.
func (s *stream) connect() {
	conn, host, err := upgrade(s.url, streamProtocol, s.timeout)
	s.mu.Lock()
	s.conn, s.host = conn, host
	s.mu.Unlock()
	if err != nil {
		s.note(0, err)
		return
	}
	go func() { s.note(0, s.send(conn)) }()
	go func() { s.note(0, s.receive(conn)) }()
}

// upgrade opens a connection with a protocol that a request asks for. It returns the task that answers.
func upgrade(url, protocol string, timeout time.Duration) (conn io.ReadWriteCloser, host string, err error) {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return nil, "", err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", protocol)
	dialer := net.Dialer{Timeout: timeout}
	resp, err := (&http.Transport{DialContext: dialer.DialContext, ResponseHeaderTimeout: timeout}).RoundTrip(req)
	if err != nil {
		return nil, "", err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if resp.StatusCode != http.StatusSwitchingProtocols || !ok {
		resp.Body.Close()
		return nil, "", fmt.Errorf("%s: %s", url, resp.Status)
	}
	return conn, resp.Header.Get(hostHeader), nil
}

// note records progress or an error, and wakes up callers.
func (s *stream) note(returned uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.returned = max(s.returned, returned)
	s.failed = errors.Join(s.failed, err)
	close(s.news)
	s.news = make(chan struct{})
}

func (s *stream) send(conn io.Writer) error {
	tick := time.NewTicker(streamEvery)
	defer tick.Stop()
	words := make([]byte, 0, 8*streamWords)
	for next := uint64(1); ; <-tick.C {
		for words = words[:0]; len(words) < cap(words); next++ {
			words = binary.BigEndian.AppendUint64(words, next)
		}
		s.mu.Lock()
		s.sent = next - 1
		s.mu.Unlock()
		if _, err := conn.Write(words); err != nil {
			return err
		}
	}
}

func (s *stream) receive(conn io.Reader) error {
	in := bufio.NewReaderSize(conn, 8*streamWords)
	word := make([]byte, 8)
	for want := uint64(1); ; want++ {
		if _, err := io.ReadFull(in, word); err != nil {
			return err
		}
		if got := binary.BigEndian.Uint64(word); got != want {
			return fmt.Errorf("word %d came back as %d", want, got)
		}
		if in.Buffered() < len(word) {
			s.note(want, nil)
		}
	}
}
