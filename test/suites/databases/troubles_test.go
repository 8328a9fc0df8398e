package databases

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/probe"
)

var troublesFlag = flag.Int("apps.troubles", long.Size(0, 60), "number of random troubles; 0: a fixed one")

const (
	// troubleLabs share the troubles, which mostly wait.
	troubleLabs = 6
	// A client fails if a quarter of its calls in the last callWindow have.
	callWindow = 10 * time.Second
)

// shop is an application. web has a route and calls api, which has mesh.protocol and connects to db. files has a published port.
// Beside it runs the project in testdata/plain.
type shop struct {
	*drill
	rng     *rand.Rand
	outside string // the address of the client machine, which has the name server and the payment provider
	// stopped has the outside servers that do not respond.
	stopped sync.Map

	mu    sync.Mutex
	calls map[string][]call // by service
	since time.Time         // calls that began earlier are not recorded
}

type call struct {
	at      time.Time
	failure string
}

func TestTroubles(t *testing.T) {
	seed := chooseSeed(t)
	t.Logf("to repeat these troubles: -run TestTroubles -apps.seed=%d -apps.troubles=%d -apps.only=%q", seed, *troublesFlag, *onlyFlag)
	planned := planTroubles(seed)
	// The troubles of links look into the tunnel's packets.
	plain := slices.ContainsFunc(planned, func(k trouble) bool { return strings.HasPrefix(k.name, "link: ") })
	for first := range min(troubleLabs, len(planned)) {
		t.Run(fmt.Sprint("lab", first), func(t *testing.T) {
			t.Parallel()
			s := &shop{drill: &drill{t: t}, calls: map[string][]call{}}
			s.start(lab.Options{Name: fmt.Sprint("troubles", first), Managers: 1, Trusted: plain}, "sample.tar", "apps/databases.tar")
			s.install()
			for i := first; i < len(planned); i += troubleLabs {
				s.rng = rand.New(rand.NewPCG(seed, uint64(i)))
				s.suffer(i+1, planned[i])
			}
		})
	}
}

// planTroubles returns rounds with each selected kind once. Routine work does not count as a trouble.
func planTroubles(seed uint64) (all []trouble) {
	if *troublesFlag == 0 {
		return troubles[:1]
	}
	only, rng := regexp.MustCompile(*onlyFlag), rand.New(rand.NewPCG(seed, seed))
	round := slices.DeleteFunc(slices.Clone(troubles), func(k trouble) bool { return !only.MatchString(k.name) })
	for i := range *troublesFlag {
		if i%len(round) == 0 {
			rng.Shuffle(len(round), func(a, b int) { round[a], round[b] = round[b], round[a] })
		}
		all = append(all, round[i%len(round)])
	}
	for _, work := range routine {
		if only.MatchString(work.name) {
			all = slices.Insert(all, rng.IntN(len(all)), work)
		}
	}
	return all
}

// outsideAddress returns the address of the client machine.
func (d *drill) outsideAddress() string {
	a := netip.MustParseAddr(d.nodes[nodes[0]].Address).As4()
	a[3] = 200
	return netip.AddrFrom4(a).String()
}

// serveOutside serves HTTP on the client machine until the test ends.
func (d *drill) serveOutside(h http.HandlerFunc) {
	server := &httptest.Server{Config: &http.Server{Handler: h, ReadHeaderTimeout: patience}}
	server.Listener = labtest.NetnsOf(d.lab.Name(), lab.Client).Listen(d.t, d.outsideAddress()+":80")
	server.Start()
	d.t.Cleanup(server.Close)
}

func (s *shop) startProviders() {
	s.outside = s.outsideAddress()
	s.serveOutside(func(_ http.ResponseWriter, r *http.Request) {
		if _, down := s.stopped.Load("provider"); down {
			<-r.Context().Done()
		}
	})
	names := &mdns.Server{Handler: mdns.HandlerFunc(func(w mdns.ResponseWriter, q *mdns.Msg) {
		reply := new(mdns.Msg).SetReply(q)
		if reply.RecursionAvailable = true; q.Question[0].Qtype == mdns.TypeA {
			record, _ := mdns.NewRR(q.Question[0].Name + " 0 A " + s.outside)
			reply.Answer = append(reply.Answer, record)
		}
		if _, down := s.stopped.Load("name server"); !down {
			w.WriteMsg(reply)
		}
	})}
	s.must(lab.InNetns(s.lab.Name()+"-"+lab.Client, func() (err error) {
		names.PacketConn, err = net.ListenPacket("udp", s.outside+":53")
		return err
	}))
	go names.ActivateAndServe()
	s.t.Cleanup(func() { names.Shutdown() })
}

// do runs meshctl with the words of a line. Tildes are spaces within a word.
func (s *shop) do(line string) {
	s.t.Helper()
	words := strings.Fields(line)
	for i, word := range words {
		words[i] = strings.ReplaceAll(word, "~", " ")
	}
	s.meshctl(words...)
}

const (
	createService = "service create -d --no-resolve-image --restart-delay 1s --update-monitor 1s --stop-grace-period 2s --network shop --name "
	updateService = "service update -d --no-resolve-image "
)

func (s *shop) install() {
	s.startProviders()
	entry := s.nodes[nodes[0]].Address
	s.do("network create --driver overlay shop")
	for _, service := range []string{
		"db --constraint node.hostname==node3",
		"api --replicas 2 -l mesh.protocol=8080/http -e SAMPLE_NEEDS=http://db:8080/~/data/order --mount type=tmpfs,target=/data",
		"web --replicas 2 -l mesh.http.port=8080 -l mesh.http.tls=off -e SAMPLE_NEEDS=http://api:8080/~http://pay.test/" +
			" -l mesh.http.host=" + entry + " --dns " + s.outside,
		"files --replicas 2 -p 8100:8080 --constraint node.role==worker",
		"caller --constraint node.role==manager",
	} {
		s.do(createService + service + " meshd/sample")
	}
	s.do("compose -f testdata/plain/compose.yaml up --detach")
	caller := s.containersOf("caller")[0]
	urls := map[string]string{"web": entry, "files": entry + ":8100", "api": "api:8080", "db": "db:8080", plainFront: entry + ":8200"}
	for service, url := range urls {
		program, start := []string{"docker", "--host", "unix://" + caller.node.Engine, "exec", "-i", caller.id, "sample"}, (*exec.Cmd).Run
		if strings.HasPrefix(url, entry) {
			program, start = []string{root + "/bin/sample"}, func(cmd *exec.Cmd) error { return s.lab.Exec(lab.Client, cmd) }
		}
		s.startClient(service, append(program, "probe", "-stdin", "-every", "400ms", "-timeout", "3s", "http://"+url+"/"), start)
	}
	s.awaitCalm()
}

func (s *shop) containersOf(service string) (all []container) {
	s.require(service+" runs", func(ctx context.Context) (err error) {
		if all, err = s.containers(ctx, service); len(all) == 0 {
			return errors.Join(errors.New("it has no container"), err)
		}
		return err
	})
	return all
}

func (s *shop) startClient(service string, program []string, run func(*exec.Cmd) error) {
	cmd := exec.Command(program[0], program[1:]...)
	in, err := cmd.StdinPipe()
	s.must(err)
	out, err := cmd.StdoutPipe()
	s.must(err)
	var running sync.WaitGroup
	running.Go(func() { run(cmd) }) // a client that has ended counts as failing
	running.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			s.record(service, lines.Text())
		}
	})
	s.t.Cleanup(func() { in.Close(); running.Wait() })
}

// record stores the call in an output line of `sample probe`. Other output, such as an error of docker exec, counts as a failed call.
func (s *shop) record(service, line string) {
	c := call{at: time.Now()}
	sample, err := probe.Parse(line)
	if err != nil {
		sample = probe.Sample{Start: c.at, What: err.Error()}
	}
	if !sample.OK {
		c.failure = sample.What
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if sample.Start.After(s.since) {
		s.calls[service] = append(s.calls[service], c)
	}
}

// ignoreOpenCalls ignores the calls that have begun so far. One to a removed service may fail only at the client's next TCP keepalive.
func (s *shop) ignoreOpenCalls() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Now()
}

// failing returns the services whose clients fail, with the last error.
func (s *shop) failing() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[string]string{}
	for _, service := range calledServices {
		s.calls[service] = slices.DeleteFunc(s.calls[service], func(c call) bool { return time.Since(c.at) > callWindow })
		failed, last := 0, "no calls"
		for _, c := range s.calls[service] {
			if c.failure != "" {
				failed, last = failed+1, c.failure
			}
		}
		if 4*failed >= len(s.calls[service]) {
			out[service] = last
		}
	}
	return out
}

// named returns the summaries of the open problems by the names of all that they are about.
func (s *shop) named() map[string]string {
	list, err := s.problemsAt(s.t.Context(), nodes[0])
	s.must(err)
	out := map[string]string{}
	for _, p := range list {
		if p.Severity != "note" {
			out[p.Subject.Name] = p.Reason + ": " + p.Summary
			for _, e := range p.Effects {
				out[e.Subject.Name] = out[p.Subject.Name]
			}
		}
	}
	return out
}

func (s *shop) awaitCalm() {
	s.require("all clients are served, and no problem is left", func(context.Context) error {
		if failing, named := s.failing(), s.named(); len(failing)+len(named) > 0 {
			return fmt.Errorf("clients: %q; problems: %q", failing, named)
		}
		return nil
	})
}

// suffer makes one step, and watches until all clients that fail are explained.
func (s *shop) suffer(step int, k trouble) {
	if strings.HasPrefix(k.name, "routine") { // a short trouble before it may be listed only after its repair
		time.Sleep(3 * callWindow)
		s.awaitCalm()
	}
	broken, repair := k.run(s)
	s.logf("step %d: %s %s", step, k.name, broken)
	watched := 2 * callWindow
	if broken == "" {
		watched = time.Minute
	}
	since, told := map[string]time.Time{}, map[string]bool{}
	for began := time.Now(); len(since) > 0 || time.Since(began) < watched; time.Sleep(time.Second) {
		failing, named := s.failing(), s.named()
		if broken == "" && len(named) > 0 {
			s.t.Fatalf("routine work has opened %q", named)
		}
		// If nginx waits in vain, it only closes the connections of clients that give up. The problem is then that of the service behind it.
		named[plainFront] = cmp.Or(named[plainFront], named[plainApp], named[plainStore])
		for _, service := range calledServices {
			since[service] = cmp.Or(since[service], time.Now())
			switch problem := cmp.Or(named[service], named[broken]); {
			case failing[service] == "" || problem != "":
				if delete(since, service); problem != "" && !told[problem] {
					told[problem] = true
					s.logf("  after %v: %s", time.Since(began).Round(time.Second), problem)
				}
			case time.Since(since[service]) > slowness.Stretch(time.Minute):
				s.t.Fatalf("the clients of %s have failed for a minute (%s), and the problems are %q", service, failing[service], named)
			}
		}
	}
	repair()
	s.awaitCalm()
}
