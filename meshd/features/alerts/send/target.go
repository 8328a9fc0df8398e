// Package send delivers one message to a mail server, Slack, Discord, Telegram, ntfy or any HTTP address. The caller decides when
// to send, and retries. URLs contain credentials, so no error quotes them.
package send

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"
	"unicode"
)

const (
	// Timeout limits one attempt.
	Timeout = 20 * time.Second
	maxURL  = 4 << 10
)

// Kind is the format and the protocol that a target expects.
type Kind string

// Kinds. All except Mail can be the prefix of a URL, as in ntfy+https://.
const (
	Mail     Kind = "email"
	Slack    Kind = "slack"
	Discord  Kind = "discord"
	Telegram Kind = "telegram"
	Ntfy     Kind = "ntfy"
	JSON     Kind = "json"
)

// Target is a place that takes messages.
type Target struct {
	kind Kind
	url  *url.URL
	mail envelope
}

// service describes the URLs of a kind. hosts and path are regular expressions.
type service struct {
	kind              Kind
	hosts, path, form string
}

var services = []service{
	{Slack, `(^|\.)slack(-gov)?\.com$`, `^/services/.`, "https://hooks.slack.com/services/..."},
	{Discord, `(^|\.)discord(app)?\.(com|gg)$`, `^/api(/v\d+)?/webhooks/\d+/[^/]+$`, "https://discord.com/api/webhooks/ID/TOKEN"},
	{Telegram, `(^|\.)telegram\.org$|^t\.me$`, `^/bot\d+:[\w-]+(/sendMessage)?$`, "https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT"},
	{Ntfy, `^ntfy(\.|$)`, `^/[\w-]{1,64}$`, "https://ntfy.sh/TOPIC, with up to 64 letters, digits, - and _ in the topic"},
}

var errScheme = errors.New("the URL must begin with https://, http://, smtp:// or smtps://, and a host")

// Parse recognizes the kind of a URL by its prefix or its host, and checks that it is complete.
func Parse(text string) (Target, error) {
	text = strings.TrimSpace(text)
	if len(text) > maxURL || strings.ContainsFunc(text, unicode.IsSpace) {
		return Target{}, fmt.Errorf("the URL must be one line of at most %d bytes; write a space as %%20", maxURL)
	}
	if !strings.Contains(text, "://") {
		return Target{}, errScheme
	}
	u, err := url.Parse(text)
	if err != nil || strings.Contains(text, "#") {
		return Target{}, errors.New("the URL is malformed; in a password, write # as %23, % as %25, / as %2F, ? as %3F and ^ as %5E")
	}
	t := Target{url: u}
	if prefix, scheme, ok := strings.Cut(u.Scheme, "+"); ok {
		t.kind, u.Scheme = Kind(prefix), scheme
	}
	switch {
	case u.Hostname() != "" && t.kind == "" && (u.Scheme == "smtp" || u.Scheme == "smtps"):
		t.kind = Mail
		t.mail, err = parseEnvelope(u)
	case u.Hostname() != "" && (u.Scheme == "http" || u.Scheme == "https"):
		t.kind, err = recognize(t.kind, u)
	default:
		err = errScheme
	}
	return t, err
}

// recognize returns the kind of an HTTP address. With a prefix, it accepts other paths than those of the public service.
func recognize(prefix Kind, u *url.URL) (Kind, error) {
	for _, s := range services {
		if prefix != s.kind && (prefix != "" || !regexp.MustCompile(s.hosts).MatchString(strings.ToLower(u.Hostname()))) {
			continue
		}
		u.Path = strings.TrimRight(u.Path, "/")
		if prefix == "" && !regexp.MustCompile(s.path).MatchString(u.Path) || s.kind == Ntfy && u.Path == "" || s.kind == Telegram && u.Query().Get("chat_id") == "" {
			return "", fmt.Errorf("a URL for %s has the form %s", s.kind, s.form)
		}
		if prefix == "" && s.kind != Ntfy && u.Scheme != "https" {
			return "", fmt.Errorf("a URL for %s must begin with https://", s.kind)
		}
		return s.kind, nil
	}
	if prefix != "" && prefix != JSON {
		return "", errors.New("the prefix of the URL must be slack+, discord+, telegram+, ntfy+ or json+")
	}
	return JSON, nil
}

// Kind returns the kind that Parse has recognized.
func (t Target) Kind() Kind { return t.kind }

// Pause returns the least time between two messages that the service accepts in the long run.
func (t Target) Pause() time.Duration {
	switch t.kind {
	case Ntfy:
		return 5 * time.Second
	case Telegram:
		return 3 * time.Second
	case Discord, Mail:
		return 2 * time.Second
	default:
		return time.Second
	}
}

// Send makes one attempt to deliver a message. It returns nil only if the server has accepted it.
func (t Target) Send(ctx context.Context, m Message) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if t.kind == Mail {
		return t.explain(ctx, t.sendMail(ctx, m))
	}
	return t.explain(ctx, t.post(ctx, m))
}

// Ping sends a heartbeat, which is a GET request.
func (t Target) Ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	return t.explain(ctx, t.get(ctx))
}
