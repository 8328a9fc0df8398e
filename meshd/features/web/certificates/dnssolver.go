package certificates

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"
)

// dnsChangeTimeout limits one change of a record, including the wait for its lock. The providers' clients have no timeout.
const dnsChangeTimeout = 5 * time.Minute

// dnsSolver solves DNS-01 challenges. A domain and its wildcard share the name of their records, and some providers can only
// replace all values of a name. So one order in the swarm at a time changes a name. The orders still wait for the CA together.
type dnsSolver struct {
	*certmagic.DNS01Solver
	locks certmagic.Locker
}

func (d *DNS) solver(locks certmagic.Locker) acmez.Solver {
	return dnsSolver{&certmagic.DNS01Solver{DNSManager: certmagic.DNSManager{DNSProvider: d.provider, Resolvers: d.resolvers, OverrideDomain: d.cname}}, locks}
}

// Present implements acmez.Solver.
func (s dnsSolver) Present(ctx context.Context, c acme.Challenge) error {
	return s.locked(ctx, c, s.DNS01Solver.Present)
}

// CleanUp implements acmez.Solver. It also removes the record of a canceled order.
func (s dnsSolver) CleanUp(ctx context.Context, c acme.Challenge) error {
	return s.locked(context.WithoutCancel(ctx), c, s.DNS01Solver.CleanUp)
}

func (s dnsSolver) locked(ctx context.Context, c acme.Challenge, change func(context.Context, acme.Challenge) error) error {
	ctx, cancel := context.WithTimeout(ctx, dnsChangeTimeout)
	defer cancel()
	lock := "record " + cmp.Or(s.OverrideDomain, c.DNS01TXTRecordName())
	if err := s.locks.Lock(ctx, lock); err != nil {
		return fmt.Errorf("lock %s: %w", lock, err)
	}
	defer s.locks.Unlock(context.WithoutCancel(ctx), lock) //nolint:errcheck // the lock ends by itself
	return change(ctx, c)
}
