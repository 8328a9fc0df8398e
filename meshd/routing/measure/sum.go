package measure

// Figures describes the requests of about the last minute.
type Figures struct {
	// Rate is in requests per second.
	Rate float64
	// Errors and Canceled are shares of the requests, from 0 to 1.
	Errors, Canceled float64
	// The percentiles are seconds until a response begins, or zero if none has.
	P50, P95, P99 float64
}

// Sum adds up samples. It keeps rates, because samples cover different times.
type Sum struct {
	results [results]float64
	buckets [len(bounds) + 1]float64
}

// Add adds a sample. The figures stay finite, whatever a node has sent.
func (s *Sum) Add(from Sample) {
	factor := 1 / min(max(from.Seconds, 1), (slots*slotTime).Seconds())
	addScaled(s.results[:], from.Results[:], factor)
	addScaled(s.buckets[:], from.Buckets[:], factor)
}

// Figures returns the figures of all samples together.
func (s *Sum) Figures() Figures {
	rate := total(s.results[:])
	if rate == 0 {
		return Figures{}
	}
	return Figures{
		Rate: rate, Errors: (s.results[Failed] + s.results[Shed]) / rate, Canceled: s.results[Canceled] / rate,
		P50: s.quantile(0.5), P95: s.quantile(0.95), P99: s.quantile(0.99),
	}
}

// quantile interpolates within a bucket. It returns at most the last bound.
func (s *Sum) quantile(q float64) float64 {
	rank, lower := q*total(s.buckets[:]), 0.0
	if rank == 0 {
		return 0
	}
	for i := range bounds {
		if rank <= s.buckets[i] {
			return lower + (boundSeconds(i)-lower)*rank/s.buckets[i]
		}
		rank, lower = rank-s.buckets[i], boundSeconds(i)
	}
	return lower
}

func boundSeconds(bucket int) float64 { return float64(bounds[bucket]) / 1e6 }

func total[T uint64 | float64](all []T) (sum T) {
	for _, n := range all {
		sum += n
	}
	return sum
}
