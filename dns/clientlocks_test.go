package dns

import (
	"encoding/binary"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
)

// With compression, each of these records has three names of the maximum length in six bytes.
func TestLongNamesAreNotUnpacked(t *testing.T) {
	name := strings.Repeat(strings.Repeat(`\255`, 62)+".", 4)
	packet, err := new(mdns.Msg).SetReply(new(mdns.Msg).SetQuestion(name, mdns.TypeRP)).Pack()
	if err != nil {
		t.Fatal(err)
	}
	for n := range maxRecords {
		binary.BigEndian.PutUint16(packet[countsOffset:], uint16(n))
		if n == 100 {
			if a, err := unpackAnswer(packet); err != nil || len(a.Answer) != n {
				t.Fatalf("%d records: %v", n, err)
			}
		}
		packet = append(packet, 0xc0, headerSize, 0, byte(mdns.TypeRP), 0, 1, 0, 0, 0, 0, 0, 4, 0xc0, headerSize, 0xc0, headerSize)
	}
	if _, err := unpackAnswer(packet); !errors.Is(err, errRejected) {
		t.Errorf("an answer with many long names: %v", err)
	}
}

func TestClientsTakeTurns(t *testing.T) {
	var all clientLocks
	one, other := addrs("10.0.0.1")[0], addrs("10.0.0.2")[0]
	end := all.take(one)
	second := make(chan func())
	go func() { second <- all.take(one) }()
	all.take(other)() // does not wait
	select {
	case <-second:
		t.Fatal("a client has two turns")
	case <-time.After(50 * time.Millisecond):
	}
	end()
	(<-second)()
	if len(all.clients) != 0 {
		t.Errorf("%d clients are left", len(all.clients))
	}
}

// A client may have many TCP connections, and each query may cause a long answer from the tables.
func TestConnectionsOfAClientTakeTurns(t *testing.T) {
	s, addr := run(t, Config{}, sample())
	end := sync.OnceFunc(s.fwd.clientLocks.take(addrs("127.0.0.1")[0]))
	defer end()
	answered := make(chan error, 1)
	go func() {
		c := mdns.Client{Net: "tcp", Timeout: 8 * time.Second}
		_, _, err := c.Exchange(new(mdns.Msg).SetQuestion("web.", mdns.TypeA), addr)
		answered <- err
	}()
	select {
	case err := <-answered:
		t.Fatalf("answered during another turn of the client: %v", err)
	case <-time.After(100 * time.Millisecond):
	}
	end()
	if err := <-answered; err != nil {
		t.Error(err)
	}
}
