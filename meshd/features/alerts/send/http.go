package send

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
)

const (
	// maxText is below the size at which Slack splits a message, Telegram refuses it, and ntfy turns it into an attachment.
	maxText = 3900
	// maxDiscordText leaves room for a code block in Discord's 2,000 characters.
	maxDiscordText = 1990
	maxJSONItems   = 500
	maxResponse    = 64 << 10
	// maxRetryAfter keeps one wrong response from turning a channel off for good.
	maxRetryAfter = 24 * time.Hour
)

type object = map[string]any

// post sends a message by HTTP. Chats get it as a code block, in which they look for neither markup nor mentions.
func (t Target) post(ctx context.Context, m Message) error {
	u, query := *t.url, t.url.Query()
	var payload any
	switch t.kind {
	case Ntfy:
		return t.publish(ctx, m)
	case Slack:
		text := codeBlock(m, maxText, "&", "&amp;", "<", "&lt;", ">", "&gt;")
		payload = object{"text": text, "parse": "none", "unfurl_links": false, "unfurl_media": false}
	case Discord:
		const suppressEmbeds = 1 << 2
		query.Set("wait", "true") // otherwise Discord reports success before it has stored the message
		u.RawQuery = query.Encode()
		payload = object{"content": codeBlock(m, maxDiscordText), "allowed_mentions": object{"parse": []string{}}, "flags": suppressEmbeds}
	case Telegram:
		text := m.text(maxText)
		fields := object{
			"chat_id": query.Get("chat_id"), "text": text, "link_preview_options": object{"is_disabled": true},
			"entities": []object{{"type": "pre", "offset": 0, "length": len(utf16.Encode([]rune(text)))}},
		}
		// Examples of such URLs often have a text, which would replace ours.
		for _, name := range []string{"chat_id", "text", "parse_mode"} {
			query.Del(name)
		}
		payload, u.Path, u.RawQuery = fields, strings.TrimSuffix(u.Path, "/sendMessage")+"/sendMessage", query.Encode()
	default:
		if more := len(m.Items) - maxJSONItems; more > 0 {
			m.Items, m.Omitted = m.sorted()[:maxJSONItems], m.Omitted+more
		}
		payload = m
	}
	body, err := json.Marshal(payload)
	if err != nil {
		return err
	}
	return t.do(ctx, http.MethodPost, u.String(), http.Header{"Content-Type": {"application/json"}}, body)
}

// codeBlock replaces backticks, since they could end the block.
func codeBlock(m Message, limit int, escapes ...string) string {
	return "```\n" + m.text(limit, append(escapes, "`", "'")...) + "\n```"
}

// publish sends a message to ntfy.
func (t Target) publish(ctx context.Context, m Message) error {
	header := http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "X-Markdown": {"no"}}
	if !t.url.Query().Has("title") {
		header.Set("X-Title", mime.BEncoding.Encode("utf-8", m.sender()))
	}
	if !t.url.Query().Has("priority") && slices.ContainsFunc(m.Items, func(i Item) bool { return i.rank() == rankError }) {
		header.Set("X-Priority", "high")
	}
	if _, has := t.url.User.Password(); !has && t.url.User != nil {
		header.Set("Authorization", "Bearer "+t.url.User.Username())
	}
	return t.do(ctx, http.MethodPost, t.url.String(), header, []byte(m.text(maxText)))
}

func (t Target) get(ctx context.Context) error {
	return t.do(ctx, http.MethodGet, t.url.String(), http.Header{}, nil)
}

func (t Target) do(ctx context.Context, method, url string, header http.Header, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = header
	header.Set("User-Agent", "meshd")
	client := http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
		// A redirect may drop the body, and often leads to a login page with status 200.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, _ = io.ReadAll(io.LimitReader(resp.Body, maxResponse)) // the status counts even if the rest is lost
	return t.checkResponse(resp.StatusCode, resp.Header.Get("Retry-After"), bytes.TrimSpace(body))
}

// checkResponse returns nil if a response confirms the delivery.
func (t Target) checkResponse(status int, retryAfter string, body []byte) error {
	var said struct {
		OK                          any
		Description, Message, Error string  // of Telegram, Discord and ntfy
		RetryAfter                  float64 `json:"retry_after"`
		Parameters                  struct {
			RetryAfter float64 `json:"retry_after"`
		}
	}
	_ = json.Unmarshal(body, &said) // Slack responds with plain text
	reason, page := cmp.Or(said.Description, said.Message, said.Error), bytes.HasPrefix(body, []byte("<"))
	switch {
	case status/100 == 2 && page && t.kind != JSON:
		return errors.New("the server responded with a web page instead of a confirmation; check the URL")
	case status/100 == 2 && (string(body) == "OK (not found)" || string(body) == "OK (rate limited)"):
		reason = string(body) + ", so Healthchecks.io has not counted the request"
	case status/100 == 2 && said.OK != any(false):
		return nil
	case status/100 == 3:
		reason = "redirects are not followed, so use the final URL"
	case reason == "" && !page && !json.Valid(body):
		reason = string(body)
	}
	seconds := max(0, said.RetryAfter, said.Parameters.RetryAfter)
	if n, err := strconv.ParseFloat(retryAfter, 64); err == nil && n > 0 {
		seconds = n // it takes precedence, because old versions of Discord's API have milliseconds in the body
	} else if at, err := http.ParseTime(retryAfter); err == nil {
		seconds = max(seconds, time.Until(at).Seconds())
	}
	text := strings.TrimSuffix(fmt.Sprintf("the server responded with %d %s: %s", status, http.StatusText(status), reason), ": ")
	return &failure{text, time.Duration(min(seconds, maxRetryAfter.Seconds()) * float64(time.Second))}
}
