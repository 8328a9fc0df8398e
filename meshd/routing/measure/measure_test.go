package measure

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	epoch = time.Unix(1e9, 0)
	pair  = Key{Service: "api", Caller: "web"}
)

func figuresOf(samples ...Sample) Figures {
	var sum Sum
	for _, s := range samples {
		sum.Add(s)
	}
	return sum.Figures()
}

func TestFiguresMatchTheRequests(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, median := range []float64{0.0002, 0.004, 1} {
		var nodes [2]Table
		var latencies []float64
		now := epoch
		for i := range 26_600 { // 200 a second, which are slow and fail for the first 70 seconds
			now = now.Add(5 * time.Millisecond)
			result, latency := Failed, 100.0
			if i >= 14_000 {
				result, latency = [10]Result{Failed, Shed, Canceled}[i%10], median*math.Exp(random.NormFloat64())
				latencies = append(latencies, latency)
			}
			nodes[i%2].Record(now, pair, result, time.Duration(latency*1e9))
		}
		slices.Sort(latencies)
		f, n := figuresOf(append(nodes[0].Recent(now), nodes[1].Recent(now)...)...), len(latencies)
		for name, c := range map[string]struct{ got, want, within float64 }{
			"rate": {f.Rate, 200, 0.01}, "errors": {f.Errors, 0.2, 0.01}, "canceled": {f.Canceled, 0.1, 0.01},
			"p50": {f.P50, latencies[n/2], 0.15}, "p95": {f.P95, latencies[n*95/100], 0.15}, "p99": {f.P99, latencies[n*99/100], 0.15},
		} {
			if math.Abs(c.got/c.want-1) > c.within {
				t.Errorf("median %v: %s is %v, want %v", median, name, c.got, c.want)
			}
		}
		if got := nodes[0].Recent(now.Add(time.Minute)); got != nil {
			t.Errorf("got %v after an idle minute, want nothing", got)
		}
	}
}

func TestSeriesAreBounded(t *testing.T) {
	var table Table
	for i := range 5 * maxSeries {
		table.Record(epoch, Key{Service: "api", Caller: strconv.Itoa(i)}, Succeeded, 0)
	}
	all := table.snapshot(epoch)
	if rest := all[Key{Service: "api", Caller: Others}].Results[Succeeded]; len(all) != maxSeries+1 || rest != 4*maxSeries {
		t.Errorf("got %d series and %d other requests, want the limit and all the rest", len(all), rest)
	}
	later := epoch.Add(61 * time.Minute)
	table.Record(later, pair, Succeeded, 0)
	if all = table.snapshot(later); len(all) != 1 || all[pair].Results[Succeeded] != 1 {
		t.Errorf("got %d series after an hour, want only the new one", len(all))
	}
}

func TestPrometheusReadsTheMetrics(t *testing.T) {
	var table Table
	table.Record(epoch, Key{Service: "api", Host: "*.example", Path: "/\"\\\u00a0"}, Failed, 250*time.Microsecond)
	got, err := Gatherer(func(out chan<- prometheus.Metric) { table.Collect(out, epoch.Add(10*time.Minute)) }).Gather()
	if err != nil {
		t.Fatal(err)
	}
	h := got[0].GetMetric()[0].GetHistogram()
	if b := h.GetBucket(); h.GetSampleCount() != 1 || b[0].GetCumulativeCount() != 0 || b[1].GetCumulativeCount() != 1 || b[1].GetUpperBound() != 0.0003 {
		t.Errorf("got %v, want one request within 0.3 ms", h)
	}
}

func FuzzFiguresAreFinite(f *testing.F) {
	f.Add(`[{"Results":[18446744073709551615,1],"Buckets":[0,1],"Seconds":1e-320},{"Seconds":-1}]`)
	f.Add(`[{"Results":[1]}]`)
	f.Add(`[{}]`)
	f.Fuzz(func(t *testing.T, text string) {
		var samples []Sample
		_ = json.Unmarshal([]byte(text), &samples)
		if _, err := json.Marshal(figuresOf(samples...)); err != nil {
			t.Error(err)
		}
	})
}

func BenchmarkRecord(b *testing.B) {
	var table Table
	now := time.Now()
	for b.Loop() {
		table.Record(now, pair, Succeeded, time.Millisecond)
	}
}
