package dashboard

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/meshd/meshd/meshd/doctor"
)

// expiryInterval is how often a feed asks the HTTP proxy for its certificates, and looks for problems with volumes.
const expiryInterval = 15 * time.Second

// readExpiring updates f.expiring, and adds the keys of the services that this may affect to changed.
func (f *feed) readExpiring(ctx context.Context, changed keySet) {
	if f.live.HTTP == nil || f.topic != (Topic{}) {
		return
	}
	status, err := f.live.HTTP(ctx)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return // a proxy that does not answer has renewed nothing
	}
	for k := range f.expiring {
		changed.add(k)
	}
	f.expiring = map[string]*Problem{}
	now := time.Now()
	for _, r := range status.ByExpiry() {
		k := key(kindService, r.Service)
		if f.expiring[k] != nil || r.ExpiryWarning(now) == "" {
			continue
		}
		p := fromFinding(doctor.Expiring(r, now))
		if p.Since = r.Validity.WarnAt(); now.After(r.Validity.NotAfter) {
			p.Level, p.Since = LevelError, r.Validity.NotAfter
		}
		f.expiring[k] = p
		changed.add(k)
	}
}

// worse returns the more severe of two problems, or a if they are equal. Both may be nil.
func worse(a, b *Problem) *Problem {
	if a == nil || b != nil && b.Level == LevelError && a.Level != LevelError {
		return b
	}
	return a
}
