package send

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"net"
	"net/mail"
	"net/url"
	"strings"
	"time"

	gomail "github.com/wneessen/go-mail"
)

// maxMailText is below the size at which Gmail hides the rest.
const maxMailText = 64 << 10

// mailTimeout replaces the library's 15 seconds, so that the caller's deadline decides.
const mailTimeout = time.Hour

// envelope holds the parameters of a URL for mail.
type envelope struct {
	from *mail.Address
	to   []*mail.Address
	// plain is set for a relay whose certificate cannot be verified.
	plain bool
}

func parseEnvelope(u *url.URL) (e envelope, err error) {
	const form = "smtp://USER:PASSWORD@HOST:587?from=ADDRESS&to=ADDRESS,ADDRESS"
	query, err := url.ParseQuery(strings.ReplaceAll(u.RawQuery, "+", "%2B")) // as in me+alerts@example.com
	if err != nil || len(u.Path) > 1 {
		return e, errors.New("a URL for mail has the form " + form)
	}
	for name := range query {
		if name != "from" && name != "to" && (name != "tls" || query.Get(name) != "off") {
			return e, errors.New("a URL for mail takes only the parameters from, to and tls=off")
		}
	}
	e.to, err = mail.ParseAddressList(strings.Join(query["to"], ","))
	if err != nil || len(e.to) == 0 {
		return e, errors.New("the recipients are missing or invalid; put the URL in quotes, in the form " + form)
	}
	e.from, err = mail.ParseAddress(cmp.Or(query.Get("from"), u.User.Username()))
	if err != nil {
		return e, errors.New("the sender is missing or invalid; put the URL in quotes, in the form " + form)
	}
	e.plain = query.Has("tls")
	if e.plain && (u.User != nil || startsWithTLS(u)) {
		return e, errors.New("tls=off cannot be used with a login, smtps:// or port 465")
	}
	return e, nil
}

func startsWithTLS(u *url.URL) bool { return u.Scheme == "smtps" || u.Port() == "465" }

func (e envelope) domain() string { return e.from.Address[strings.LastIndex(e.from.Address, "@")+1:] }

func (t Target) sendMail(ctx context.Context, m Message) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	client, err := gomail.NewClient(t.url.Hostname(), t.mailOptions(ctx)...)
	if err != nil {
		return err
	}
	msg := t.mail.compose(m)
	if err := client.DialAndSendWithContext(ctx, msg); !msg.IsDelivered() { // the server need not respond to QUIT
		return err
	}
	return nil
}

// mailOptions returns the settings of a client whose connection ends with ctx.
func (t Target) mailOptions(ctx context.Context) []gomail.Option {
	dial, port, startTLS := new(net.Dialer).DialContext, "587", gomail.TLSOpportunistic
	switch {
	case startsWithTLS(t.url):
		dial, port, startTLS = new(tls.Dialer).DialContext, "465", gomail.NoTLS
	case t.mail.plain:
		startTLS = gomail.NoTLS
	case t.url.User != nil:
		startTLS = gomail.TLSMandatory
	}
	options := []gomail.Option{
		gomail.WithTLSPolicy(startTLS), gomail.WithoutNoop(), gomail.WithoutRset(), gomail.WithTimeout(mailTimeout),
		gomail.WithHELO(t.mail.domain()), // some relays refuse a host name without a domain
		gomail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) {
			conn, err := dial(ctx, "tcp", net.JoinHostPort(t.url.Hostname(), cmp.Or(t.url.Port(), port)))
			if err == nil {
				context.AfterFunc(ctx, func() { conn.Close() }) // the library applies a context only to dialing
			}
			return conn, err
		}),
	}
	if user := t.url.User; user != nil {
		password, _ := user.Password()
		options = append(options, gomail.WithUsername(user.Username()), gomail.WithPassword(password),
			gomail.WithOpportunisticSMTPAuth(gomail.SMTPAuthPlain, gomail.SMTPAuthLogin)) // Microsoft's servers offer only LOGIN
	}
	return options
}

func (e envelope) compose(m Message) *gomail.Msg {
	msg := gomail.NewMsg(gomail.WithNoDefaultUserAgent())
	msg.FromMailAddress(e.from)
	msg.ToMailAddress(e.to...)
	msg.Subject(strings.ReplaceAll(m.subject(), "=?", "= ?")) // mail programs would decode a name that looks like an encoded word
	msg.SetDateWithValue(m.Time)
	msg.SetMessageIDWithValue(rand.Text() + "@" + e.domain())
	msg.SetGenHeader("Auto-Submitted", "auto-generated")
	msg.SetBodyString(gomail.TypeTextPlain, m.text(maxMailText))
	return msg
}
