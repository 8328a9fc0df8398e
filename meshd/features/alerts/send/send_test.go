package send

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

const markup = "``` <!channel> @everyone *ü* 🔥 =?utf-8?q?x?=\r\nBcc: x@example.com\r\n.\r\n\x1b\xff"

// crashes returns a message whose texts are full of markup.
func crashes(n int) Message {
	item := Item{Event: Opened, Problem: "p1", Severity: "error", Text: "web crashes " + markup, Advice: "run `ps`", Lines: []string{markup}}
	return Message{ID: "m1", Cluster: "prüd\r\nX:", Time: time.Now(), Items: slices.Repeat([]Item{item}, n)}
}

func parse(t *testing.T, url string) Target {
	t.Helper()
	target, err := Parse(url)
	if err != nil {
		t.Fatal(err)
	}
	return target
}

func serve(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
		t.Errorf("got the error %v, want %q without the secret", err, want)
	}
}

var validURLs = map[string]Kind{
	"https://hooks.slack.com/services/T/B/x\r\n":               Slack,
	"https://discord.com/api/webhooks/1/x?thread_id=2":         Discord,
	"https://api.telegram.org/bot1:x/sendMessage?chat_id=-5":   Telegram,
	"https://NTFY.sh/topic/":                                   Ntfy,
	"ntfy+http://push.example.com/topic":                       Ntfy,
	"json+https://ntfy.example.com/":                           JSON,
	"https://notslack.com/services/x":                          JSON,
	"smtp://me@example.com:p@ss@example.com?to=me@example.com": Mail,
}

func TestParse(t *testing.T) {
	for url, want := range validURLs {
		if got := parse(t, url).Kind(); got != want {
			t.Errorf("%s: got %s, want %s", url, got, want)
		}
	}
	for url, want := range map[string]string{
		"":                                       "must begin",
		"192.0.2.1:80/sesame":                    "must begin",
		"ntfy.sh/sesame":                         "must begin",
		"https://ntfy.sh/":                       "TOPIC",
		"https://a/sesame\nhttps://b":            "one line",
		"slak+https://a/sesame":                  "prefix",
		"http://hooks.slack.com/services/sesame": "https://",
		"https://discord.com/channels/1/sesame":  "webhooks",
		"https://api.telegram.org/bot1:sesame":   "chat_id",
		"smtp://me:sesame/x@a?to=a@b":            "%2F",
		"smtp://me:sesame@a?from=a@b":            "recipients",
		"smtp://me:sesame@a?to=a@b":              "sender",
		"smtp://a?from=a@b&to=a@b%0d%0aX:y":      "recipients",
		"smtp://a?from=a@b&to=a@b&cc=c@b":        "only the parameters",
		"smtp://a@b:sesame@a?to=a@b&tls=off":     "with a login",
	} {
		_, err := Parse(url)
		wantError(t, err, want)
	}
}

func TestFormats(t *testing.T) {
	for _, c := range []struct {
		kind      Kind
		uri       string
		limit     int
		hasFields string
	}{
		{Slack, "/hook?chat_id=5", 4000, `"parse":"none" "unfurl_links":false "unfurl_media":false lt;!channel`},
		{Discord, "/hook?chat_id=5&wait=true", 2000, `"allowed_mentions":{"parse":[]} "flags":4`},
		{Telegram, "/hook/sendMessage", 4096, `"chat_id":"5" "is_disabled":true "type":"pre"`},
		{JSON, "/hook?chat_id=5", 0, `"ID":"m1" "Event":"opened" "Omitted":100`},
	} {
		bodies := make(chan []byte, 1)
		url := serve(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPost || r.RequestURI != c.uri || r.Header.Get("Content-Type") != "application/json" {
				http.NotFound(w, r)
			}
			body, _ := io.ReadAll(r.Body)
			bodies <- body
		})
		if err := parse(t, string(c.kind)+"+"+url+"/hook?chat_id=5").Send(t.Context(), crashes(600)); err != nil {
			t.Fatal(c.kind, err)
		}
		body := <-bodies
		for want := range strings.FieldsSeq(c.hasFields) {
			if !strings.Contains(string(body), want) {
				t.Errorf("%s: the body lacks %s", c.kind, want)
			}
		}
		if c.kind == JSON {
			continue
		}
		var got struct {
			Text, Content string
			Entities      []struct{ Length int }
		}
		json.Unmarshal(body, &got)
		text := got.Text + got.Content
		if more := fmt.Sprintf("\n%d more", 600-strings.Count(text, "web crashes")); len(text) > c.limit || !strings.Contains(text, more) {
			t.Errorf("%s: want at most %d bytes and %q, got %s", c.kind, c.limit, more, text)
		}
		if c.kind == Telegram && got.Entities[0].Length != len(utf16.Encode([]rune(text))) || c.kind != Telegram && strings.Count(text, "`") != 6 {
			t.Errorf("%s: the text is not one code block: %s", c.kind, body)
		}
	}
}

func TestCutKeepsWhatIsUrgent(t *testing.T) {
	logs := append(slices.Repeat([]string{strings.Repeat("x", 300)}, 19), "panic")
	text := Message{Items: []Item{{Event: Closed, Severity: "error", Text: "a"}, {Event: Opened, Severity: "error", Text: "b", Lines: logs}}}.text(maxDiscordText)
	if !strings.HasPrefix(text, "Error: b\n(15 of 20") || !strings.Contains(text, "| panic\n\nResolved: a") {
		t.Errorf("want the error with the end of its log, and then the other item; got %s", text)
	}
}

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		status             int
		header, body, want string
		wait               time.Duration
	}{
		{429, "7", "rate_limited", "rate_limited", 7 * time.Second},
		{429, "", `{"message":"slow down","retry_after":1.5}`, "slow down", 1500 * time.Millisecond},
		{429, "", `{"ok":false,"description":"flood","parameters":{"retry_after":9}}`, "flood", 9 * time.Second},
		{503, "Fri, 01 Jan 2500 00:00:00 GMT", "", "503", maxRetryAfter},
		{302, "", "", "redirects", 0},
		{200, "", "<html>Log in", "web page", 0},
		{200, "", `{"ok":false,"error":"archived"}`, "archived", 0},
		{404, "", "no route /hook/sesame1 for sesame2", "no route", 0},
	} {
		url := serve(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				w.Header().Set("Retry-After", c.header)
				w.Header().Set("Location", "/login")
				w.WriteHeader(c.status)
				io.WriteString(w, c.body)
			}
		})
		err := parse(t, "slack+"+url+"/hook/sesame1?key=sesame2").Send(t.Context(), crashes(1))
		if wantError(t, err, c.want); RetryAfter(err) != c.wait {
			t.Errorf("%v: waits for %v, want %v", err, RetryAfter(err), c.wait)
		}
	}
	url := serve(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	wantError(t, parse(t, url+"/sesame").Ping(t.Context()), "EOF")
}

func TestHealthchecks(t *testing.T) {
	for body, counted := range map[string]bool{"OK": true, "OK (not found)": false, "OK (rate limited)\n": false} {
		url := serve(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, body) })
		if err := parse(t, url+"/4f9c2a71").Ping(t.Context()); !counted {
			wantError(t, err, strings.TrimSpace(body))
		} else if err != nil {
			t.Error(err)
		}
	}
}

func TestSilentServer(t *testing.T) {
	for _, scheme := range []string{"http", "smtp", "smtps"} {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		wantError(t, parse(t, scheme+"://"+listen(t).Addr().String()+"?from=a@b&to=a@b").Send(ctx, crashes(1)), "in time")
		cancel()
	}
}

func FuzzParse(f *testing.F) {
	for url := range validURLs {
		f.Add(url, "NaN", []byte(`{"retry_after":1e300}`))
	}
	f.Fuzz(func(t *testing.T, url, retryAfter string, body []byte) {
		target, err := Parse(url)
		if err != nil {
			return
		}
		err = target.explain(t.Context(), target.checkResponse(429, retryAfter, body))
		if wait := RetryAfter(err); wait < 0 || wait > maxRetryAfter || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %q and a wait of %v", err, wait)
		}
	})
}

func FuzzText(f *testing.F) {
	f.Add(markup, uint8(200))
	f.Add(strings.Repeat("&", 3000), uint8(0))
	f.Fuzz(func(t *testing.T, s string, n uint8) {
		m := Message{Cluster: s, Items: slices.Repeat([]Item{{Problem: s, Text: s, Advice: s, Lines: []string{s}}}, int(n)+1)}
		if text := m.text(maxDiscordText, "&", "&amp;"); len(text) > maxDiscordText || !utf8.ValidString(text) || !strings.HasPrefix(text, "Warning") {
			t.Errorf("got %d bytes: %q", len(text), text)
		}
	})
}
