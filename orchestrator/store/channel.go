package store

import (
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// KindChannel is the kind of Channel.
const KindChannel Kind = "channel"

// Channel is a place to which messages about problems go.
type Channel struct {
	swarm.Meta
	ID, Name string
	// URL contains credentials. It is protected like the data of a secret, and no response or log has it.
	URL string
	// Stack limits the messages to the problems that affect one stack.
	Stack string `json:",omitempty"`
	// Deploys adds the results of deploys, and Logs adds what containers have printed.
	Deploys, Logs bool `json:",omitempty"`
	// Heartbeat is set if the URL gets no messages, but a request at this interval while the cluster has a leader.
	Heartbeat time.Duration `json:",omitempty"`
	// Wait delays the first message, Interval is the least time between further ones and the delay of an all-clear, and Repeat is the
	// time between reminders. Zero means the default.
	Wait, Interval, Repeat time.Duration `json:",omitempty"`

	// Sent is the time of the last delivery. Error is that of the last attempt, and Failing the time of the first attempt that failed.
	Sent, Failing time.Time `json:",omitzero"`
	Error         string    `json:",omitempty"`

	// Notices has what the channel has been told, and what it is still owed. Only meshd/notify uses this field and the following ones.
	Notices []Notice `json:",omitempty"`
	// Deployed has the beginning of the last deploy that has become a notice, by stack.
	Deployed map[string]time.Time `json:",omitempty"`
	// Attempts counts the attempts since the last delivery. Next is the earliest time for another one.
	Attempts int       `json:",omitempty"`
	Next     time.Time `json:",omitzero"`
}

// Notice is the state of one problem, or the result of one deploy, for one channel. It outlives the problem.
type Notice struct {
	ID                  string
	Subject             Subject
	Check, Reason, Text string
	Severity            Severity
	Since               time.Time
	// Changed is when the problem last opened or closed. Lasted is the total time for which it was open before that.
	Changed time.Time
	Closed  bool          `json:",omitempty"`
	Lasted  time.Duration `json:",omitempty"`
	// Owed is set once the channel has to learn of the problem, even if that closes first.
	Owed bool `json:",omitempty"`
	// Told is the highest severity that has been delivered, and ToldAt the time of the last delivery.
	Told   Severity  `json:",omitempty"`
	ToldAt time.Time `json:",omitzero"`
	// Cleared is set once the last message about it may have arrived.
	Cleared bool `json:",omitempty"`
}

// Settings returns a copy of the channel that has never been used.
func (o *Channel) Settings() *Channel {
	c := *o
	c.Sent, c.Failing, c.Next = time.Time{}, time.Time{}, time.Time{}
	c.Error, c.Notices, c.Deployed, c.Attempts = "", nil, nil, 0
	return &c
}

// Kind implements Object.
func (*Channel) Kind() Kind { return KindChannel }

// Key implements Object.
func (o *Channel) Key() string       { return o.ID }
func (o *Channel) meta() *swarm.Meta { return &o.Meta }
func (o *Channel) clone() Object     { c := *o; return &c }

// Channel returns a channel, or nil if there is none.
func (v *View) Channel(id string) *Channel { return channelTable.in(v).get(id) }

// ChannelByName returns a channel, or nil if there is none.
func (v *View) ChannelByName(name string) *Channel { return channelTable.in(v).byName(name) }

// Channels returns all channels.
func (v *View) Channels() []*Channel { return channelTable.in(v).all() }
