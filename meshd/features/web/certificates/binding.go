package certificates

import (
	"context"
	"fmt"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3/acme"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/routing"
)

// bindingWait is how long an order waits for the secret of the binding, which reaches a node after its name.
const bindingWait = time.Minute

// bindAccount configures external account binding, if the swarm has it. Without a usable secret the issuer registers no account,
// since that would stay unbound. An existing account needs no secret.
func bindAccount(issuer *certmagic.ACMEIssuer, w Want) {
	if w.ACME.Binding == "" {
		return
	}
	b, err := routing.ParseBinding(w.ACME.Binding, w.Binding)
	if err == nil {
		issuer.ExternalAccount = &acme.EAB{KeyID: b.KeyID, MACKey: b.Key}
		return
	}
	issuer.NewAccountFunc = func(ctx context.Context, _ *certmagic.ACMEIssuer, a acme.Account) (acme.Account, error) {
		if len(w.Binding) > 0 {
			return a, err
		}
		tick.Sleep(ctx, bindingWait) // the secret's arrival cancels this order and starts another, without a backoff
		return a, fmt.Errorf("secret %s for external account binding has not reached this node", w.ACME.Binding)
	}
}
