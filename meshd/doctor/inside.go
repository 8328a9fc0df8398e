package doctor

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/wellknown"
)

// The container runs this same program, since its image is otherwise empty. Both ends have the same version, because the node
// starts its own executable.

// InsideCommand is the first argument that makes a program call Inside.
const InsideCommand = "try-container"

// ContainerTests lists what a container should test.
type ContainerTests struct {
	// Own is a name that only the node's resolver knows. Outside is a name that it has to forward, or empty if there is no
	// upstream.
	Own, Outside string
	// Beyond contains machines outside of the node. One of them has to answer.
	Beyond []netip.Addr
	// Time is the timeout of each test.
	Time time.Duration
	// Word is sent to clients that connect to InsidePort.
	Word string
}

// ContainerResults contains the results. Each text is the reason for a failure, or empty.
type ContainerResults struct {
	Own, Outside, Beyond string
	// Reached is the first of ContainerTests.Beyond that answered.
	Reached netip.Addr
}

// InsidePort is the TCP port on which the container listens.
const InsidePort = 8080

// longest is the lifetime of a container if its node does not end it.
const longest = time.Minute

// Inside runs the tests that it reads from standard input and writes the results to standard output. It accepts connections
// until its input ends.
func Inside([]string) error {
	l, err := net.Listen("tcp", ":"+strconv.Itoa(InsidePort))
	if err != nil {
		return err
	}
	defer l.Close()
	ended := make(chan error, 1)
	go func() {
		ended <- tries{resolver: &net.Resolver{PreferGo: true}, port: wellknown.DNSPort}.serve(l, os.Stdin, os.Stdout)
	}()
	select {
	case err := <-ended:
		return err
	case <-time.After(longest):
		return errors.New("the node did not stop this container in time")
	}
}

// tries runs the tests.
type tries struct {
	resolver *net.Resolver
	// port is the port that machines outside of the node are called on.
	port uint16
}

func (t tries) serve(l net.Listener, in io.Reader, out io.Writer) error {
	var what ContainerTests
	if err := json.NewDecoder(in).Decode(&what); err != nil {
		return fmt.Errorf("read tests: %w", err)
	}
	go SendWord(l, what.Word)
	if err := json.NewEncoder(out).Encode(t.all(what)); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, in)
	return err
}

// tryPause is the pause between attempts, since names and ports take a moment to become known.
const tryPause = 100 * time.Millisecond

// all runs all tests concurrently.
func (t tries) all(what ContainerTests) (out ContainerResults) {
	ctx, cancel := context.WithTimeout(context.Background(), what.Time)
	defer cancel()
	var all sync.WaitGroup
	all.Go(func() { out.Own = text(t.find(ctx, what.Own)) })
	all.Go(func() {
		if what.Outside != "" {
			out.Outside = text(t.ask(ctx, what.Outside))
		}
	})
	all.Go(func() {
		if len(what.Beyond) > 0 {
			var err error
			out.Reached, err = reachAny(ctx, what.Beyond, t.port)
			out.Beyond = text(err)
		}
	})
	all.Wait()
	return out
}

// findTime is the timeout of one query for a name.
const findTime = time.Second

// find repeats a query until the name is found.
func (t tries) find(ctx context.Context, name string) error {
	var why error
	for {
		once, cancel := context.WithTimeout(ctx, findTime)
		_, err := t.resolver.LookupNetIP(once, "ip", name+".")
		cancel()
		if why == nil || err == nil || ctx.Err() == nil { // keep the previous error if there was no time for an answer
			why = err
		}
		if err == nil || !tick.Sleep(ctx, tryPause) {
			return why
		}
	}
}

// ask queries a name that need not exist. It returns an error only if there is no answer.
func (t tries) ask(ctx context.Context, name string) error {
	_, err := t.resolver.LookupNetIP(ctx, "ip", name+".")
	var failed *net.DNSError
	if errors.As(err, &failed) && failed.IsNotFound {
		return nil
	}
	return err
}

// CheckNameServer returns an error if a name server does not answer this machine.
func CheckNameServer(ctx context.Context, server netip.AddrPort) error {
	r := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, server.String())
	}}
	return tries{resolver: r}.ask(ctx, OutsideName())
}

// OutsideName returns a random name that no cache contains. Its domain never exists (RFC 6761, section 6.4), so name servers
// need not forward the query.
func OutsideName() string { return strings.ToLower(rand.Text()) + ".invalid" }

// text returns the text of an error, without the queried name.
func text(err error) string {
	var failed *net.DNSError
	switch {
	case err == nil:
		return ""
	case errors.As(err, &failed):
		return failed.Err
	}
	return err.Error()
}
