package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// drainTime is how long requests in progress may take after SIGTERM.
const drainTime = 8 * time.Second

// hostnameOnly is the query of probes. A whole Answer includes the interfaces' addresses. Listing them takes a global kernel lock, which
// other labs may hold for seconds, and the call would count as lost.
const hostnameOnly = "hostname"

// Answer is the response to GET /, as JSON or, with ?text, as lines of text.
type Answer struct {
	Hostname  string   `json:"hostname"`
	Version   string   `json:"version"`             // $VERSION in the image
	Client    string   `json:"client"`              // the client's address
	Forwarded string   `json:"forwarded,omitempty"` // X-Forwarded-For, from a proxy
	Port      uint16   `json:"port"`                // the client's port
	Local     string   `json:"local"`               // the address and port that the client connected to
	Addresses []string `json:"addresses"`
	Env       []string `json:"env"`
}

// serve runs until ctx ends, and then completes the requests in progress. After SIGUSR1, it refuses TCP connections, but keeps running.
func serve(ctx context.Context) error {
	percent, err := strconv.ParseUint(cmp.Or(os.Getenv("SAMPLE_ERRORS"), "0"), 10, 64)
	if err != nil || percent > 100 {
		return errors.New("SAMPLE_ERRORS must be a number from 0 to 100")
	}
	tcp, err := net.Listen("tcp", ":"+cmp.Or(os.Getenv("PORT"), "8080"))
	if err != nil {
		return err
	}
	if file := os.Getenv("SAMPLE_TLS"); file != "" {
		pair, err := tls.LoadX509KeyPair(file, file)
		if err != nil {
			return err
		}
		tcp = tls.NewListener(tcp, &tls.Config{Certificates: []tls.Certificate{pair}})
	}
	udp, err := net.ListenPacket("udp", ":"+cmp.Or(os.Getenv("UDP_PORT"), "9000"))
	if err != nil {
		return err
	}
	chats := &chats{ctx: ctx}
	server := newDrainingServer(tcp, warming(failing(percent, needing(strings.Fields(os.Getenv("SAMPLE_NEEDS")), newHandler(chats)))))
	if os.Getenv("SAMPLE_H2C") != "" {
		server.server.Protocols = new(http.Protocols)
		server.server.Protocols.SetUnencryptedHTTP2(true)
	}
	log.Printf("sample %s serves on %s/tcp and %s/udp", os.Getenv("VERSION"), tcp.Addr(), udp.LocalAddr())
	var group errgroup.Group
	group.Go(server.serve)
	group.Go(func() error { return echo(udp) })
	group.Go(func() error {
		deaf := make(chan os.Signal, 1)
		signal.Notify(deaf, syscall.SIGUSR1)
		select {
		case <-deaf:
			log.Print("refusing TCP connections")
			return tcp.Close()
		case <-ctx.Done():
			return nil
		}
	})
	group.Go(func() error {
		<-ctx.Done()
		log.Print("shutting down")
		drain, cancel := context.WithTimeout(context.Background(), drainTime)
		defer cancel()
		err := server.shutdown(drain)
		chats.wait(drain)
		return errors.Join(err, udp.Close())
	})
	err = group.Wait()
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// warming responds with status 502 during $SAMPLE_WARMUP, like a front server whose application has yet to start.
func warming(next http.Handler) http.Handler {
	wait, _ := time.ParseDuration(os.Getenv("SAMPLE_WARMUP")) // zero if it is not set
	ready := time.Now().Add(wait)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if time.Now().Before(ready) {
			http.Error(w, "warming up", http.StatusBadGateway)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// failing responds to a share of the requests with status 500, at even intervals. Health checks pass.
func failing(percent uint64, next http.Handler) http.Handler {
	var sum atomic.Uint64
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" && sum.Add(percent)%100 < percent {
			http.Error(w, "failed because of SAMPLE_ERRORS", http.StatusInternalServerError)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// needing first calls URLs and writes files for each request, and responds with status 500 if that fails.
func needing(needs []string, next http.Handler) http.Handler {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, need := range needs {
			var err error
			if strings.HasPrefix(need, "/") {
				err = os.WriteFile(need, []byte(r.RemoteAddr), 0o600)
			} else {
				_, err = getOnce(r.Context(), client, need+"?"+hostnameOnly)
			}
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

func newHandler(chats *chats) http.Handler {
	var sick atomic.Bool
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == hostnameOnly {
			name, _ := os.Hostname() // empty after an error
			fmt.Fprintln(w, "hostname", name)
			return
		}
		a := answer(r)
		if r.URL.Query().Has("text") {
			fmt.Fprintf(w, "hostname %s\nversion %s\nclient %s\nport %d\nlocal %s\naddresses %s\n",
				a.Hostname, a.Version, a.Client, a.Port, a.Local, strings.Join(a.Addresses, " "))
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(a) // it fails if the client has disconnected
	})
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		if sick.Load() {
			http.Error(w, "sick", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	mux.HandleFunc("GET /order", func(w http.ResponseWriter, _ *http.Request) {
		if sick.Load() {
			http.Error(w, "sick", http.StatusInternalServerError)
		}
	})
	mux.HandleFunc("/request/", func(w http.ResponseWriter, r *http.Request) {
		text, _ := httputil.DumpRequest(r, true) // it fails if the client has disconnected
		fmt.Fprintf(w, "%s\nfrom %s\n", text, parseAddr(r.RemoteAddr).Addr())
	})
	mux.HandleFunc("POST /mirror", mirror)
	mux.HandleFunc("GET /echo", echoStream)
	mux.HandleFunc("GET /chat", chats.serve)
	mux.HandleFunc("POST /sick", func(http.ResponseWriter, *http.Request) { sick.Store(true) })
	mux.HandleFunc("POST /well", func(http.ResponseWriter, *http.Request) { sick.Store(false) })
	// GET /drip spreads its response over a second. Unlike one that waits for /slow, its client notices a cut connection.
	mux.HandleFunc("GET /drip", func(w http.ResponseWriter, _ *http.Request) {
		for range 10 {
			time.Sleep(100 * time.Millisecond)
			fmt.Fprint(w, ".")
			_ = http.NewResponseController(w).Flush() // the client reports a broken connection
		}
	})
	// GET /slow?for=2s answers after that time. An update must not interrupt such a request.
	mux.HandleFunc("GET /slow", func(w http.ResponseWriter, r *http.Request) {
		wait, err := time.ParseDuration(r.URL.Query().Get("for"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		select {
		case <-r.Context().Done():
		case <-time.After(wait):
			fmt.Fprintln(w, "done")
		}
	})
	return mux
}

func answer(r *http.Request) Answer {
	name, _ := os.Hostname() // empty after an error
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	from := parseAddr(r.RemoteAddr)
	a := Answer{
		Hostname: name, Version: os.Getenv("VERSION"), Client: from.Addr().String(), Port: from.Port(),
		Addresses: addresses(), Env: os.Environ(), Forwarded: r.Header.Get("X-Forwarded-For"),
	}
	if local != nil {
		a.Local = parseAddr(local.String()).String()
	}
	return a
}

// parseAddr parses an address from package net. It returns IPv4 clients of a dual-stack socket as IPv4.
func parseAddr(addr string) netip.AddrPort {
	ap, err := netip.ParseAddrPort(addr)
	if err != nil {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}

func addresses() []string {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	var list []string
	for _, a := range all {
		if ipnet, ok := a.(*net.IPNet); ok && !ipnet.IP.IsLoopback() && !ipnet.IP.IsLinkLocalUnicast() {
			list = append(list, ipnet.String())
		}
	}
	return list
}

// echo answers each datagram with "HOSTNAME CLIENT TEXT".
func echo(conn net.PacketConn) error {
	name, _ := os.Hostname()
	buffer := make([]byte, 64<<10)
	for {
		n, from, err := conn.ReadFrom(buffer)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("%s %s %s", name, parseAddr(from.String()), buffer[:n])
		if _, err := conn.WriteTo([]byte(text), from); err != nil && !errors.Is(err, net.ErrClosed) {
			log.Printf("answer %s: %v", from, err) // an error of one client must not stop the server
		}
	}
}
