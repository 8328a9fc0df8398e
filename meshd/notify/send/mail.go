package send

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/smtp"
	"net/url"
	"strings"
	"time"
)

// maxMailText is below the size at which Gmail hides the rest.
const maxMailText = 64 << 10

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
	if e.to, err = mail.ParseAddressList(strings.Join(query["to"], ",")); err != nil || len(e.to) == 0 {
		return e, errors.New("the recipients are missing or invalid; put the URL in quotes, in the form " + form)
	}
	if e.from, err = mail.ParseAddress(cmp.Or(query.Get("from"), u.User.Username())); err != nil {
		return e, errors.New("the sender is missing or invalid; put the URL in quotes, in the form " + form)
	}
	if e.plain = query.Has("tls"); e.plain && (u.User != nil || startsWithTLS(u)) {
		return e, errors.New("tls=off cannot be used with a login, smtps:// or port 465")
	}
	return e, nil
}

func startsWithTLS(u *url.URL) bool { return u.Scheme == "smtps" || u.Port() == "465" }

func (e envelope) domain() string { return e.from.Address[strings.LastIndex(e.from.Address, "@")+1:] }

func (t Target) sendMail(ctx context.Context, m Message) error {
	dial, port := new(net.Dialer).DialContext, "587"
	if startsWithTLS(t.url) {
		dial, port = new(tls.Dialer).DialContext, "465"
	}
	conn, err := dial(ctx, "tcp", net.JoinHostPort(t.url.Hostname(), cmp.Or(t.url.Port(), port)))
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	c, err := smtp.NewClient(conn, t.url.Hostname())
	if err != nil {
		return fmt.Errorf("no greeting from a mail server: %w", err)
	}
	if err := t.logIn(c); err != nil {
		return err
	}
	if err := c.Mail(t.mail.from.Address); err != nil {
		return fmt.Errorf("the sender was refused: %w", err)
	}
	for i, to := range t.mail.to {
		if err := c.Rcpt(to.Address); err != nil {
			return fmt.Errorf("recipient %d was refused: %w", i+1, err)
		}
	}
	w, err := c.Data()
	if err == nil {
		_, err = w.Write(t.mail.compose(m))
		err = cmp.Or(err, w.Close())
	}
	if err != nil {
		return fmt.Errorf("the mail was not accepted: %w", err)
	}
	_ = c.Quit() // the server has the mail
	return nil
}

// logIn encrypts the connection if the server offers that, and sends the credentials if there are any.
func (t Target) logIn(c *smtp.Client) error {
	if err := c.Hello(t.mail.domain()); err != nil { // some relays refuse the default, "localhost"
		return err
	}
	if offered, _ := c.Extension("STARTTLS"); offered && !t.mail.plain && !startsWithTLS(t.url) {
		if err := c.StartTLS(&tls.Config{ServerName: t.url.Hostname()}); err != nil {
			return err
		}
	}
	if t.url.User == nil {
		return nil
	}
	if _, encrypted := c.TLSConnectionState(); !encrypted {
		return errors.New("the server offers no encryption, so the login was not sent; try port 587 or 465")
	}
	password, _ := t.url.User.Password()
	auth := smtp.PlainAuth("", t.url.User.Username(), password, t.url.Hostname())
	if _, mechanisms := c.Extension("AUTH"); !strings.Contains(mechanisms, "PLAIN") {
		auth = &loginAuth{t.url.User.Username(), password}
	}
	if err := c.Auth(auth); err != nil {
		return fmt.Errorf("the login was refused: %w", err)
	}
	return nil
}

// loginAuth holds the remaining responses of the mechanism LOGIN, which Microsoft's servers offer instead of PLAIN.
type loginAuth []string

func (*loginAuth) Start(*smtp.ServerInfo) (string, []byte, error) { return "LOGIN", nil, nil }

func (a *loginAuth) Next(_ []byte, more bool) (response []byte, err error) {
	if more && len(*a) == 0 {
		return nil, errors.New("unexpected challenge")
	} else if more {
		response, *a = []byte((*a)[0]), (*a)[1:]
	}
	return response, nil
}

func (e envelope) compose(m Message) []byte {
	var to []string
	for _, a := range e.to {
		to = append(to, a.String())
	}
	// Mail programs would decode a name that looks like an encoded word.
	subject := mime.BEncoding.Encode("utf-8", strings.ReplaceAll(m.subject(), "=?", "= ?"))
	var b bytes.Buffer
	fmt.Fprintf(&b, "From: %s\r\nTo: %s\r\nSubject: %s\r\n", e.from, strings.Join(to, ",\r\n "), subject)
	fmt.Fprintf(&b, "Date: %s\r\nMessage-ID: <%s@%s>\r\n", m.Time.Format(time.RFC1123Z), rand.Text(), e.domain())
	b.WriteString("Auto-Submitted: auto-generated\r\nMIME-Version: 1.0\r\n")
	b.WriteString("Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n")
	w := quotedprintable.NewWriter(&b)
	_, _ = w.Write([]byte(m.text(maxMailText))) // a buffer does not fail
	w.Close()
	return b.Bytes()
}
