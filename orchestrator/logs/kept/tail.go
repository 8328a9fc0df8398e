package kept

import (
	"slices"

	"github.com/meshd/meshd/orchestrator/logs"
)

// maxTail limits the memory in bytes for the last lines of a container. If they take more, its log is read again.
const maxTail, entryOverhead = 512 << 10, 160

// tail has the last n entries of a stream, or as many as fit.
type tail struct {
	n, size int
	entries []logs.Entry
	// failed is set if the stream has had an error.
	failed bool
}

// record returns the same stream, and keeps its end.
func (t *tail) record(stream logs.Stream) logs.Stream {
	return logs.Stream{Read: func(emit func(logs.Entry) error) error {
		err := stream.Read(func(e logs.Entry) error {
			t.entries, t.size, t.failed = append(t.entries, e), t.size+len(e.Data)+entryOverhead, t.failed || e.Error != ""
			for len(t.entries) > t.n || t.size > maxTail {
				t.size -= len(t.entries[0].Data) + entryOverhead
				t.entries = t.entries[1:]
			}
			return emit(e)
		})
		t.failed = t.failed || err != nil
		return err
	}}
}

func (t *tail) replay(emit func(logs.Entry) error) error {
	for _, e := range t.entries {
		if err := emit(e); err != nil {
			return err
		}
	}
	return nil
}

// lastTimes adds the times of a stream's lines to times, and returns the last n in order. The lines themselves could take any amount of
// memory.
func lastTimes(times []int64, n int, stream logs.Stream) []int64 {
	cut := func() []int64 {
		slices.Sort(times)
		return slices.Delete(times, 0, max(len(times)-n, 0))
	}
	_ = stream.Read(func(e logs.Entry) error { // the second pass reports errors
		if e.Error == "" {
			times = append(times, e.Time.UnixNano())
			if len(times)/2 > n {
				times = cut()
			}
		}
		return nil
	})
	return cut()
}
