// Command dns measures the resolver with dnsperf. It compares it to CoreDNS, with one CPU for each and
// the same names, and to Docker's embedded resolver, both called from containers.
// The measurements alternate, and the results are medians.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/procfs"

	"github.com/meshd/meshd/test/bench/rig"
	"github.com/meshd/meshd/test/bench/stats"
	"github.com/meshd/meshd/test/bench/table"
)

func main() { rig.Main(run) }

// options holds the flags of the command.
type options struct {
	rounds, seconds int
	offered         int
	coredns         string
	dnsperf         string
	meshd, image    string
	profile         string
	dir             string
}

func run(ctx context.Context) error {
	var o options
	flag.IntVar(&o.rounds, "rounds", 5, "number of measurements per figure")
	flag.IntVar(&o.seconds, "seconds", 3, "duration of each measurement")
	flag.IntVar(&o.offered, "offered", 5000, "queries per second while latencies are measured; every resolver must be able to answer them")
	flag.StringVar(&o.coredns, "coredns", "", "path of the CoreDNS to compare with; none if empty")
	flag.StringVar(&o.dnsperf, "dnsperf", "dnsperf", "path of the load generator")
	flag.StringVar(&o.meshd, "meshd", "bin/meshd", "path of the daemon to compare with Docker's resolver; none if empty")
	flag.StringVar(&o.image, "image", "build/sample.tar", "image of the containers")
	flag.StringVar(&o.profile, "profile", "", "write a CPU profile of the resolver to this file")
	serve := flag.String("serve", "", "run the resolver on this address (used by the command itself)")
	flag.Parse()
	if *serve != "" {
		return serveNames(ctx, *serve, o.profile)
	}
	dir, err := os.MkdirTemp("", "bench-dns-")
	if err != nil {
		return err
	}
	o.dir = dir
	defer os.RemoveAll(dir)
	if err := onOneCPU(ctx, o); err != nil || o.meshd == "" {
		return err
	}
	return inContainers(ctx, o)
}

// contender is one of the resolvers that are compared.
type contender struct {
	name string
	// dnsperf runs the load generator against the resolver and returns its output.
	dnsperf func(args ...string) ([]byte, error)
	// ask returns the number of answers a second to clients that each wait for their answer. If it is nil, dnsperf
	// sends as many queries as the resolver answers.
	ask func(seconds int) (float64, error)
	// pid is the process of the resolver.
	pid int
}

// measure measures the contenders alternately, o.rounds times after a round that warms up. It
// prints a row for each with its ratio to the last one.
func measure(o options, queries string, contenders []*contender) error {
	const rate, cost, median, p99 = "answers/s", "CPU for an answer, µs", "median latency, ms", "p99 latency, ms"
	var t table.Table
	for round := range o.rounds + 1 {
		for _, c := range contenders {
			// First the highest rate, then the latencies at a load that every contender can handle.
			before, err := cpuTime(c.pid)
			if err != nil {
				return err
			}
			full, err := c.highest(queries, o.seconds)
			if err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
			after, err := cpuTime(c.pid)
			if err != nil {
				return err
			}
			light, err := perf(c.dnsperf("-d", queries, "-c", "4", "-q", "20", "-Q", strconv.Itoa(o.offered), "-l", strconv.Itoa(o.seconds), "-v"))
			if err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
			if round > 0 {
				t.Add(rate, c.name, full.rate)
				t.Add(cost, c.name, float64((after-before).Microseconds())/full.completed)
				t.Add(median, c.name, light.median)
				t.Add(p99, c.name, light.p99)
			}
		}
	}
	last := contenders[len(contenders)-1].name
	table.Head(os.Stdout, "resolver", "answers a second (range)", "ratio", cost, "ratio",
		fmt.Sprintf("median at %d/s, ms", o.offered), "p99 (range), ms")
	for _, c := range contenders {
		rates, costs := t.Values(rate, c.name), t.Values(cost, c.name)
		table.Row(os.Stdout, c.name, table.Spread(rates), table.Ratio(rates, t.Values(rate, last)),
			table.Median(costs), table.Ratio(t.Values(cost, last), costs),
			table.Median(t.Values(median, c.name)), table.Spread(t.Values(p99, c.name)))
	}
	return nil
}

// highest returns the rate at full load, and the number of answers.
func (c *contender) highest(queries string, seconds int) (figures, error) {
	if c.ask == nil {
		return perf(c.dnsperf("-d", queries, "-c", "16", "-q", "200", "-l", strconv.Itoa(seconds)))
	}
	rate, err := c.ask(seconds)
	return figures{rate: rate, completed: rate * float64(seconds)}, err
}

// figures are the results of dnsperf.
type figures struct {
	rate, completed float64
	median, p99     float64 // ms, if the latency of each query was requested
}

// perf parses the report of dnsperf. It returns an error unless all answers were successful.
func perf(out []byte, err error) (figures, error) {
	report := out[max(bytes.Index(out, []byte("Statistics:")), 0):]
	if err != nil {
		return figures{}, fmt.Errorf("dnsperf: %w\n%s", err, report)
	}
	number := func(pattern string) float64 {
		m := regexp.MustCompile(pattern).FindSubmatch(out)
		if m == nil {
			err = fmt.Errorf("the output of dnsperf does not match %q:\n%s", pattern, report)
			return 0
		}
		f, e := strconv.ParseFloat(string(m[1]), 64)
		err = errors.Join(err, e)
		return f
	}
	f := figures{
		rate:      number(`Queries per second: +([0-9.]+)`),
		completed: number(`Queries completed: +([0-9]+)`),
	}
	var each []float64
	for _, m := range regexp.MustCompile(`(?m)^> NOERROR .* ([0-9.]+)$`).FindAllSubmatch(out, -1) {
		seconds, e := strconv.ParseFloat(string(m[1]), 64)
		each, err = append(each, 1000*seconds), errors.Join(err, e)
	}
	if len(each) > 0 {
		slices.Sort(each)
		f.median, f.p99 = stats.Median(each), stats.Percentile(each, 99)
	}
	if good := number(`NOERROR ([0-9]+)`); err == nil && good < f.completed {
		err = fmt.Errorf("only %.0f of %.0f answers were successful:\n%s", good, f.completed, report)
	}
	return f, err
}

// cpuTime returns the CPU time of a process, in user space and in the kernel.
func cpuTime(pid int) (time.Duration, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	stat, err := process.Stat()
	return time.Duration(stat.CPUTime() * float64(time.Second)), err
}

// queries writes the input file of dnsperf.
func queries(path string, names []string) error {
	var b bytes.Buffer
	for _, n := range names {
		fmt.Fprintf(&b, "%s A\n", n)
	}
	return os.WriteFile(path, b.Bytes(), 0o644)
}
