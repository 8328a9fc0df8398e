package kept

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

var megabytes = flag.Int("logs.mb", 1000, "size of the text that BenchmarkSearch searches")

// BenchmarkSearch lets a manager search three nodes over HTTP. It takes turns with "zstd -dc | grep", which runs for all three at once.
func BenchmarkSearch(b *testing.B) {
	const nodes, tasks = 3, 10
	st, proposer := storetest.New()
	random := rand.New(rand.NewPCG(1, 2))
	var dirs []string
	for range nodes {
		r, mux := newRig(b), http.NewServeMux()
		for task := range tasks {
			id := fmt.Sprint("task", task)
			r.lines = map[string][]logs.Line{id: accessLog(random, *megabytes*1e6/nodes/tasks)}
			r.keep(r.task("web", id))
		}
		r.lines, dirs = nil, append(dirs, r.dir)
		logs.RegisterSearch(mux, r.Search)
		server := httptest.NewServer(mux)
		defer server.Close()
		n := &store.Node{}
		n.ID = server.Listener.Addr().String()
		store.Transact(b.Context(), st, proposer, func(tx *store.Tx) error { tx.Create(n); return nil })
	}
	for _, c := range [][4]string{
		{"word", "", "-E", "timeout"}, {"any case", "(?i)", "-Ei", "TimeOut"}, {"choice", "", "-E", "panic|timeout"}, {"expression", "", "-E", "status=5[0-9]+ .*out"},
	} {
		b.Run(c[0], func(b *testing.B) {
			q := shop
			q.Grep, _ = logs.Compile(c[1] + c[3])
			var ours time.Duration
			for b.Loop() {
				began, got := time.Now(), int64(0)
				err := logs.Collector{Store: st, Nodes: http.DefaultTransport}.Search(b.Context(), q,
					func([]logs.Service, []string) error { return nil }, func(logs.Entry) error { got++; return nil })
				ours += time.Since(began)
				if want := pipelines(b, dirs, c[2], c[3]); err != nil || got != want {
					b.Fatalf("%d lines, %v; grep finds %d", got, err, want)
				}
			}
			theirs, total := (b.Elapsed() - ours).Seconds(), float64(*megabytes*b.N)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(total/ours.Seconds(), "meshd-MB/s")
			b.ReportMetric(total/theirs, "grep-MB/s")
			b.ReportMetric(theirs/ours.Seconds(), "ratio")
		})
	}
}

func pipelines(b *testing.B, dirs []string, flags, expr string) int64 {
	var lines atomic.Int64
	var all sync.WaitGroup
	for _, dir := range dirs {
		all.Go(func() {
			out, err := exec.Command("sh", "-c", `zstd -dc "$0"/*/*.zst | LC_ALL=C grep "$1" "$2"`, dir, flags, expr).CombinedOutput()
			if err != nil {
				b.Errorf("%v: %s", err, out)
			}
			lines.Add(int64(bytes.Count(out, []byte("\n"))))
		})
	}
	all.Wait()
	return lines.Load()
}

// accessLog returns the lines of a web server. One request in 10,000 fails.
func accessLog(r *rand.Rand, size int) (lines []logs.Line) {
	for at := time.Unix(1.8e9, 0).UTC(); size > 0; at = at.Add(time.Duration(r.IntN(1e7))) {
		result := `status=200 msg="request completed"`
		if r.IntN(10_000) == 0 {
			result = `status=504 msg="upstream timeout"`
		}
		text := fmt.Appendf(nil, "time=%s level=INFO client=10.0.%d.%d method=GET path=/api/%s/%d request=%08x took=%dms %s\n",
			at.Format("2006-01-02T15:04:05.000Z"), r.IntN(8), r.IntN(256), []string{"items", "users", "orders"}[r.IntN(3)], r.IntN(1e5), r.Uint32(), r.IntN(300), result)
		lines, size = append(lines, logs.Line{Time: at, Data: text}), size-len(text)
	}
	return lines
}
