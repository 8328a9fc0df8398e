package alerts

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/alerts/alertsapi"
	"github.com/meshd/meshd/meshd/features/alerts/send"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxChannels bounds the work of the leader, which records for each channel what it has sent.
const maxChannels = 32

func routes(api feature.API) []wire.Route {
	return []wire.Route{
		member.HandleList(api.Node, alertsapi.List, list),
		member.Handle(api.Node, alertsapi.Add, add),
		member.Handle(api.Node, alertsapi.Test, test),
		member.Handle(api.Node, alertsapi.Remove, remove),
	}
}

func describeChannel(v *store.View, c *store.Channel) alertsapi.Channel {
	target, _ := send.Parse(c.URL) // add has checked it
	out := alertsapi.Channel{Kind: string(target.Kind()), Sent: c.Sent, Failing: c.Failing, Error: c.Error, ChannelSpec: alertsapi.ChannelSpec{
		Name: c.Name, Stack: c.Stack, Deploys: c.Deploys, Logs: c.Logs,
		Heartbeat: c.Heartbeat, Wait: c.Wait, Interval: c.Interval, Repeat: c.Repeat,
	}}
	if c.Heartbeat > 0 {
		out.Kind = "heartbeat"
	}
	if c.Stack != "" && !slices.ContainsFunc(v.Services(), func(s *store.Service) bool { return s.Spec.Labels[store.StackLabel] == c.Stack }) {
		out.Warning = fmt.Sprintf("there is no stack %q, so the channel is silent until you deploy one", c.Stack)
	}
	return out
}

func list(r member.Request) ([]alertsapi.Channel, error) {
	var all []alertsapi.Channel
	r.Control.Store().View(func(v *store.View) {
		for _, channel := range v.Channels() {
			all = append(all, describeChannel(v, channel))
		}
	})
	slices.SortFunc(all, func(a, b alertsapi.Channel) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}

func validate(req alertsapi.AddChannel) error {
	target, err := send.Parse(req.URL)
	switch err = cmp.Or(alertsapi.CheckChannelName(req.Name), err); {
	case err != nil:
		return fault.Invalid("%v", err)
	case len(req.Stack) > 255 || strings.ContainsAny(req.Stack, ":/, "):
		return fault.Invalid("--stack takes the name of one stack")
	case min(req.Heartbeat, req.Wait, req.Interval, req.Repeat) < 0:
		return fault.Invalid("times cannot be negative")
	case req.Heartbeat == 0:
	case req.Heartbeat < time.Second || target.Kind() != send.JSON:
		return fault.Invalid("--heartbeat needs at least 1s, and the HTTP address of a monitor instead of a chat or a mail server")
	case req.ChannelSpec != alertsapi.ChannelSpec{Name: req.Name, Heartbeat: req.Heartbeat}:
		return fault.Invalid("a channel with --heartbeat gets no messages, so it takes no other options")
	}
	return nil
}

func add(r member.Request, req alertsapi.AddChannel) (out alertsapi.Channel, _ error) {
	if err := validate(req); err != nil {
		return out, err
	}
	r.Writer.Header().Set(audit.Object, req.Name)
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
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
		out = describeChannel(tx.View, channel)
		tx.Create(channel)
		return nil
	})
	return out, err
}

func remove(r member.Request, _ endpoint.None) (endpoint.None, error) {
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		channel := tx.ChannelByName(r.ID())
		if channel == nil {
			return fault.NotFound("channel", r.ID())
		}
		tx.Remove(channel)
		return nil
	})
	return endpoint.None{}, err
}

// test sends from this manager, at once and only once.
func test(r member.Request, _ endpoint.None) (endpoint.None, error) {
	var channel *store.Channel
	m := send.Message{ID: store.NewID(), Time: time.Now().UTC()}
	r.Control.Store().View(func(v *store.View) { channel, m.Cluster = v.ChannelByName(r.ID()), v.Cluster().ID })
	if channel == nil {
		return endpoint.None{}, fault.NotFound("channel", r.ID())
	}
	m.Items = []send.Item{{Event: send.Test, Text: "messages for the channel " + channel.Name + " arrive here"}}
	target, err := send.Parse(channel.URL)
	if err == nil && channel.Heartbeat > 0 {
		err = target.Ping(r.Context())
	} else if err == nil {
		err = target.Send(r.Context(), m)
	}
	if err != nil {
		return endpoint.None{}, fault.New(http.StatusBadGateway, "the test of channel %s failed: %v", channel.Name, err)
	}
	return endpoint.None{}, nil
}
