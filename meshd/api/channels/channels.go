// Package channels handles the requests for the places to which messages about problems go. No response has their URLs.
package channels

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/notify/send"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxChannels bounds the work of the leader, which records for each channel what it has sent.
const maxChannels = 32

// Routes returns the routes of the handlers.
func Routes(n member.Node) []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, report.ChannelsPath, member.OnManager(n, list), access.Administer),
		wire.NewRoute(http.MethodPost, report.ChannelsPath, member.OnManager(n, add), access.Administer),
		wire.NewRoute(http.MethodPost, report.ChannelsPath+"/*/test", member.OnManager(n, test), access.Administer),
		wire.NewRoute(http.MethodDelete, report.ChannelsPath+"/*", member.OnManager(n, remove), access.Administer),
	}
}

func describe(v *store.View, c *store.Channel) report.Channel {
	target, _ := send.Parse(c.URL) // add has checked it
	out := report.Channel{Kind: string(target.Kind()), Sent: c.Sent, Failing: c.Failing, Error: c.Error, ChannelSpec: report.ChannelSpec{
		Name: c.Name, Stack: c.Stack, Deploys: c.Deploys, Logs: c.Logs, Heartbeat: c.Heartbeat, Wait: c.Wait, Interval: c.Interval, Repeat: c.Repeat,
	}}
	if c.Heartbeat > 0 {
		out.Kind = "heartbeat"
	}
	if c.Stack != "" && !slices.ContainsFunc(v.Services(), func(s *store.Service) bool { return s.Spec.Labels[store.StackLabel] == c.Stack }) {
		out.Warning = fmt.Sprintf("there is no stack %q, so the channel is silent until you deploy one", c.Stack)
	}
	return out
}

func list(w http.ResponseWriter, _ *http.Request, c member.Control) error {
	var all []report.Channel
	c.Store().View(func(v *store.View) {
		for _, channel := range v.Channels() {
			all = append(all, describe(v, channel))
		}
	})
	slices.SortFunc(all, func(a, b report.Channel) int { return cmp.Compare(a.Name, b.Name) })
	wire.ReplyList(w, all)
	return nil
}

func check(req report.AddChannel) error {
	target, err := send.Parse(req.URL)
	switch err = cmp.Or(report.CheckChannelName(req.Name), err); {
	case err != nil:
		return fault.Invalid("%v", err)
	case len(req.Stack) > 255 || strings.ContainsAny(req.Stack, ":/, "):
		return fault.Invalid("--stack takes the name of one stack")
	case min(req.Heartbeat, req.Wait, req.Interval, req.Repeat) < 0:
		return fault.Invalid("times cannot be negative")
	case req.Heartbeat == 0:
	case req.Heartbeat < time.Second || target.Kind() != send.JSON:
		return fault.Invalid("--heartbeat needs at least 1s, and the HTTP address of a monitor instead of a chat or a mail server")
	case req.ChannelSpec != report.ChannelSpec{Name: req.Name, Heartbeat: req.Heartbeat}:
		return fault.Invalid("a channel with --heartbeat gets no messages, so it takes no other options")
	}
	return nil
}

func add(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var req report.AddChannel
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	if err := check(req); err != nil {
		return err
	}
	w.Header().Set(audit.Object, req.Name)
	var out report.Channel
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		if tx.ChannelByName(req.Name) != nil {
			return fault.New(http.StatusConflict, "channel %s already exists; to change it, remove it first", req.Name)
		}
		if len(tx.Channels()) >= maxChannels {
			return fault.Invalid("a cluster has at most %d channels; remove one first", maxChannels)
		}
		channel := &store.Channel{
			ID: store.NewID(), Name: req.Name, URL: req.URL, Stack: req.Stack, Deploys: req.Deploys, Logs: req.Logs,
			Heartbeat: req.Heartbeat, Wait: req.Wait, Interval: req.Interval, Repeat: req.Repeat,
		}
		out = describe(tx.View, channel)
		tx.Create(channel)
		return nil
	})
	if err == nil {
		wire.Reply(w, http.StatusCreated, out)
	}
	return err
}

func remove(w http.ResponseWriter, r *http.Request, c member.Control) error {
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		channel := tx.ChannelByName(r.PathValue("id"))
		if channel == nil {
			return fault.NotFound("channel", r.PathValue("id"))
		}
		tx.Remove(channel)
		return nil
	})
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// test sends from this manager, at once and only once.
func test(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var channel *store.Channel
	m := send.Message{ID: store.NewID(), Time: time.Now().UTC()}
	c.Store().View(func(v *store.View) { channel, m.Cluster = v.ChannelByName(r.PathValue("id")), v.Cluster().ID })
	if channel == nil {
		return fault.NotFound("channel", r.PathValue("id"))
	}
	m.Items = []send.Item{{Event: send.Test, Text: "messages for the channel " + channel.Name + " arrive here"}}
	target, err := send.Parse(channel.URL)
	if err == nil && channel.Heartbeat > 0 {
		err = target.Ping(r.Context())
	} else if err == nil {
		err = target.Send(r.Context(), m)
	}
	if err != nil {
		return fault.New(http.StatusBadGateway, "the test of channel %s failed: %v", channel.Name, err)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
