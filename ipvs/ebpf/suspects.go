package ebpf

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/cilium/ebpf/ringbuf"

	"github.com/meshd/meshd/ipvs"
)

var _ ipvs.OutlierDetector = (*Balancer)(nil)

// Suspects implements ipvs.OutlierDetector.
func (b *Balancer) Suspects(ctx context.Context, report func(ipvs.Suspect)) error {
	r, err := ringbuf.NewReader(b.objects.Suspects)
	if err != nil {
		return fmt.Errorf("read reports of failing backends: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = r.Close() }) // ends Read
	defer stop()
	b.mu.Lock()
	b.reports = r
	b.mu.Unlock()
	r.SetDeadline(time.Now())
	var record ringbuf.Record
	for {
		if err := r.ReadInto(&record); errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, ringbuf.ErrFlushed) {
			failing, next := b.failingZones()
			for _, s := range failing {
				report(s)
			}
			r.SetDeadline(next)
			continue
		} else if err != nil {
			if ctx.Err() != nil && errors.Is(err, ringbuf.ErrClosed) {
				return ctx.Err()
			}
			return errors.Join(fmt.Errorf("read reports of failing backends: %w", err), r.Close())
		}
		if b.reportSYN(record.RawSample) {
			continue
		}
		var s suspect
		if _, err := binary.Decode(record.RawSample, binary.NativeEndian, &s); err != nil {
			continue // another layout
		}
		if known, ok := b.suspect(s); ok {
			report(known)
		}
	}
}

// suspect converts a report. It returns false if the service was removed.
func (b *Balancer) suspect(s suspect) (ipvs.Suspect, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held == nil || int(s.Failure) >= len(failures()) {
		return ipvs.Suspect{}, false
	}
	e, ok := b.held.byID(s.Backend.Service)
	return ipvs.Suspect{
		Key: e.Key, Addr: s.Backend.Addr.netip(), Port: s.Backend.Port.number(), Asked: s.Port.number(),
		Protocol: ipvs.Protocol(s.Proto), Failure: failures()[s.Failure], Count: int(s.Count), Worked: s.Worked != 0,
	}, ok
}
