package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// atOnce limits the number of calls in progress, so that a target without answers does not exhaust the machine.
const atOnce = 200

// probe calls a target at regular intervals, also while earlier calls are in progress. It prints a line for each call when it ends:
//
//	START TOOK ok NAME       start and duration in microseconds; the hostname of the task that answered, or the addresses found
//	START TOOK fail REASON
//
// Each call uses a new connection. With -hold, the calls use that many persistent connections in turn. If a call finds its connection broken, it fails with
// "broke HOSTNAME", where HOSTNAME is the task that the connection led to. With -idle, each connection is used only once at the beginning and once at the end. A
// target udp://HOST:PORT receives datagrams, with -hold numbered ones from one socket. A target stream://HOST:PORT receives a continuous stream over one connection,
// and a call ends when the data that was sent at its start has come back. A target ws://HOST:PORT receives lines over a connection that was upgraded as a WebSocket
// is, and h2c://HOST:PORT/ requests over one HTTP/2 connection. For arp://ADDRESS, the result lists the machines that respond.
// The probe ends after -for, on a signal or, with -stdin, at the end of standard input.
func probe(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("probe", flag.ContinueOnError)
	every := flags.Duration("every", 20*time.Millisecond, "interval between calls")
	timeout := flags.Duration("timeout", time.Second, "timeout of each call")
	last := flags.Duration("for", 0, "duration")
	lookup := flags.Bool("lookup", false, "resolve a name instead of calling a URL")
	hold := flags.Int("hold", 0, "number of persistent connections")
	idle := flags.Bool("idle", false, "use the persistent connections only at the beginning and at the end")
	stdin := flags.Bool("stdin", false, "end at the end of standard input")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() != 1 {
		return errors.New("usage: sample probe [-every D] [-timeout D] [-for D] [-stdin] [-lookup] [-hold N [-idle]] URL|NAME")
	}
	call := caller(flags.Arg(0), *timeout, *lookup, *hold)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if *last > 0 {
		ctx, cancel = context.WithTimeout(ctx, *last)
		defer cancel()
	}
	if *stdin {
		go func() { // ends with the process, since reading standard input cannot be interrupted
			_, _ = io.Copy(io.Discard, os.Stdin)
			cancel()
		}()
	}
	r := reporter{timeout: *timeout}
	if *idle {
		r.round(*hold, call)
		<-ctx.Done()
		r.round(*hold, call)
		return nil
	}
	r.beat(ctx, *every, call)
	return nil
}

// reporter makes calls and prints a line for each.
type reporter struct {
	timeout time.Duration
	out     sync.Mutex
}

func (r *reporter) do(call func(context.Context) (string, error)) {
	ctx, cancel := context.WithTimeout(context.Background(), r.timeout)
	defer cancel()
	start := time.Now()
	word := "ok"
	what, err := call(ctx)
	if err != nil {
		word, what = "fail", strings.ReplaceAll(err.Error(), "\n", " ")
	}
	r.out.Lock()
	defer r.out.Unlock()
	fmt.Printf("%d %d %s %s\n", start.UnixMicro(), time.Since(start).Microseconds(), word, what)
}

// round makes n concurrent calls.
func (r *reporter) round(n int, call func(context.Context) (string, error)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for range n {
		calls.Go(func() { r.do(call) })
	}
}

// beat starts calls until ctx ends, and then waits for those in progress.
func (r *reporter) beat(ctx context.Context, every time.Duration, call func(context.Context) (string, error)) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	slots := make(chan struct{}, atOnce)
	var calls sync.WaitGroup
	for ctx.Err() == nil {
		slots <- struct{}{}
		calls.Go(func() {
			defer func() { <-slots }()
			r.do(call)
		})
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
	calls.Wait()
}

func caller(target string, timeout time.Duration, lookup bool, hold int) func(context.Context) (string, error) {
	address, datagram := strings.CutPrefix(target, "udp://")
	to, endless := strings.CutPrefix(target, "stream://")
	peer, talks := strings.CutPrefix(target, "ws://")
	site, http2 := strings.CutPrefix(target, "h2c://")
	asked, arp := strings.CutPrefix(target, "arp://")
	switch {
	case arp:
		return askARP(asked)
	case talks:
		return (&chat{url: "http://" + peer + "/chat", timeout: timeout}).call
	case http2:
		return callOver(clientHTTP2(timeout), "http://"+site)
	case lookup:
		return lookupAll(target)
	case endless:
		return newStream("http://"+to+"/echo", timeout).call
	case datagram && hold > 0:
		return (&flow{address: address}).call
	case datagram:
		return datagramTo(address)
	case hold > 0:
		return newHolder(target, hold).call
	}
	return callOnce(timeout, target)
}

func lookupAll(name string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		var resolver net.Resolver
		found, err := resolver.LookupHost(ctx, name)
		slices.Sort(found)
		return strings.Join(found, ","), err
	}
}

// callOnce returns a function that calls a URL over a new connection, and returns the hostname in the response.
func callOnce(timeout time.Duration, url string) func(context.Context) (string, error) {
	return callOver(&http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}, url)
}

func clientHTTP2(timeout time.Duration) *http.Client {
	t := &http.Transport{Protocols: new(http.Protocols)}
	t.Protocols.SetUnencryptedHTTP2(true)
	return &http.Client{Timeout: timeout, Transport: t}
}

func callOver(client *http.Client, url string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		connected := false
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected = true }})
		body, err := getOnce(ctx, client, url+"?"+hostnameOnly)
		if err != nil && connected {
			return "", fmt.Errorf("after connecting: %w", err)
		}
		if err != nil {
			return "", err
		}
		return hostnameIn(body), nil
	}
}

// hostnameIn returns the hostname in a text response.
func hostnameIn(text []byte) string {
	first, _, _ := strings.Cut(string(text), "\n")
	return strings.TrimPrefix(first, "hostname ")
}
