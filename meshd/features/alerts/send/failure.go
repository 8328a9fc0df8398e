package send

import (
	"context"
	"encoding/base64"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"
)

// failure is the error of an attempt. It wraps no cause, since that may quote the URL.
type failure struct {
	text       string
	retryAfter time.Duration
}

func (f *failure) Error() string { return f.text }

// RetryAfter returns how long the server has asked to wait after an error, or zero if it has not.
func RetryAfter(err error) time.Duration {
	if f, ok := errors.AsType[*failure](err); ok {
		return f.retryAfter
	}
	return 0
}

// explain turns an error into one short line without secrets. Servers often quote the request that they refuse.
func (t Target) explain(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return errors.New("the server did not respond in time; a firewall may block its port")
	case ctx.Err() != nil:
		return ctx.Err()
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err
	}
	var pairs []string
	for _, secret := range t.secrets() {
		pairs = append(pairs, secret, "***", url.QueryEscape(secret), "***", url.PathEscape(secret), "***")
	}
	return &failure{line(strings.NewReplacer(pairs...).Replace(err.Error()), 300), RetryAfter(err)}
}

// secrets returns the parts of the URL that may grant access, the longest first.
func (t Target) secrets() []string {
	u := t.url
	parts := strings.FieldsFunc(u.Path+"/"+u.EscapedPath()+"/"+u.RawQuery, func(r rune) bool { return strings.ContainsRune("/:&=", r) })
	for _, values := range u.Query() {
		parts = append(parts, values...)
	}
	// Some services give each webhook a random host name.
	if label, _, _ := strings.Cut(u.Hostname(), "."); len(label) >= 12 {
		parts = append(parts, label)
	}
	// Short parts, such as "api", also occur inside of words.
	parts = slices.DeleteFunc(append(parts, u.RequestURI(), u.User.Username()), func(s string) bool { return len(s) < 5 })
	password, _ := u.User.Password()
	if password != "" {
		parts = append(parts, password)
	}
	if user := u.User.Username(); u.User != nil {
		for _, login := range []string{user + ":" + password, "\x00" + user + "\x00" + password, password} {
			if login != "" {
				parts = append(parts, base64.StdEncoding.EncodeToString([]byte(login)))
			}
		}
	}
	slices.SortFunc(parts, func(a, b string) int { return len(b) - len(a) })
	return parts
}
