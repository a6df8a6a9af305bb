package aspen

import (
	"context"
	"sync"
	"time"
)

// Node is the part of a Cluster that a mesh has too: events, calls, logs, files and daemons.
type Node struct{ native *object }

// StartOptions say which mesh a node joins, and as whom.
type StartOptions struct {
	// Identity is the name of an identity that stays the same in each run. Only one program at a time can use
	// it.
	Identity string
	// ConfigDir is the folder with the mesh secret, instead of ~/.config/net.
	ConfigDir string
	// Storage is a folder in which the node stores logs and blobs for the mesh.
	Storage string
}

// optional returns a text as an argument, which is left out if it is empty.
func optional(text string) any {
	if text == "" {
		return nil
	}
	return text
}

// count returns a number as an argument, which is left out if it is 0.
func count(number uint64) any {
	if number == 0 {
		return nil
	}
	return number
}

// lasting returns a time as an argument, which is left out if it is 0.
func lasting(time time.Duration) any {
	if time == 0 {
		return nil
	}
	return time
}

// moment returns a point in time as an argument, which is left out if it is zero.
func moment(at time.Time) any {
	if at.IsZero() {
		return nil
	}
	return time.Duration(at.UnixNano())
}

// Start joins the mesh of this machine, or starts one. The context is only for the start.
func Start(ctx context.Context, options ...StartOptions) (*Cluster, error) {
	chosen := only(options)
	native, err := engine.do(
		ctx, "start", optional(chosen.Identity), optional(chosen.ConfigDir), optional(chosen.Storage),
	)
	if err != nil {
		return nil, err
	}
	return &Cluster{&Node{native.(*object)}, &sync.Map{}}, nil
}

// Identity returns the node's identity, as other nodes see it.
func (n *Node) Identity() string {
	identity, _ := n.native.now("identity")
	text, _ := identity.(string)
	return text
}

// Address returns where a node of another machine can join this one: pass it to Connect there.
func (n *Node) Address() (string, error) {
	address, err := n.native.now("address")
	text, _ := address.(string)
	return text, err
}

// Connect joins the mesh of a node by its address. Both need the same mesh secret.
func (n *Node) Connect(ctx context.Context, address string) error {
	_, err := n.native.do(ctx, "connect", address)
	return err
}

// Member is a node of the mesh.
type Member struct {
	Identity string
	// Hops is the number of sessions between this node and it; 0 for this node itself.
	Hops uint64
	// Latency is the time there.
	Latency   time.Duration
	Addresses []string
}

// Members returns the nodes of the mesh that this one knows, itself included.
func (n *Node) Members() ([]Member, error) {
	members, err := n.native.now("members")
	return listOf(members, func(item any) Member {
		all := fieldsOf(item)
		identity, hops := all.text(), all.number()
		latency := time.Duration(field[float64](all) * float64(time.Second))
		return Member{identity, hops, latency, all.texts()}
	}), err
}

// Event is an event of a channel.
type Event struct {
	Channel string
	// Data is what was published.
	Data Data
	// Publisher is the identity of the node that published it.
	Publisher string
	// Sequence is its number among the events of this publisher on this channel.
	Sequence uint64
	// Lost counts the events that the program missed before this one, because it was too slow or cut off.
	Lost    uint64
	Subject string
	Headers map[string]string
}

func eventOf(item any) Event {
	all := fieldsOf(item)
	return Event{all.text(), all.data(), all.text(), all.number(), all.number(), all.text(), all.headers()}
}

// PublishOptions say what an event has beside its data.
type PublishOptions struct {
	// Subject is what subscribers filter by, such as orders.eu.new.
	Subject string
	Headers map[string]string
}

// Publish publishes an event, and returns how many subscribers have joined the channel so far.
//
// A new channel keeps its first events for two seconds, for subscribers that have yet to hear of it.
func (n *Node) Publish(ctx context.Context, channel string, event any, options ...PublishOptions) (int, error) {
	chosen := only(options)
	data, err := encode(event)
	if err != nil {
		return 0, err
	}
	subscribers, err := n.native.do(ctx, "publish", channel, data, metadata(ctx, chosen.Subject, "", chosen.Headers))
	return int(numberOf(subscribers)), err
}

// PublishMany publishes several events, faster than one by one.
func (n *Node) PublishMany(ctx context.Context, channel string, events ...any) (int, error) {
	encoded, err := encodeAll(events)
	if err != nil {
		return 0, err
	}
	subscribers, err := n.native.do(ctx, "publish_many", channel, encoded, metadata(ctx, "", "", nil))
	return int(numberOf(subscribers)), err
}

// SubscribeOptions say which events a subscriber gets.
type SubscribeOptions struct {
	// Subject is a filter, in which * matches one word, and a final > matches the rest.
	Subject string
	// Group has the subscribers with the same group and filter share the events.
	Group string
}

// Subscribe subscribes to a channel, or to all channels below a name that ends with a slash. The context is
// only for the beginning: Close ends the stream.
func (n *Node) Subscribe(ctx context.Context, channel string, options ...SubscribeOptions) (*Stream[Event], error) {
	chosen := only(options)
	events, err := n.native.do(ctx, "subscribe", channel, optional(chosen.Subject), optional(chosen.Group))
	return streamOf(events, err, sure(eventOf))
}

// Offer is what a node can do.
type Offer struct {
	Identity string
	// State is available, busy, draining or unhealthy.
	State    string
	Tags     []string
	Metadata map[string]string
}

// Announce tells the mesh what this program can do, in place of what it told before: "gpu", "region=eu".
func (n *Node) Announce(tags ...string) error {
	_, err := n.native.now("announce", tags)
	return err
}

// Find returns the nodes that can do something, such as "region=eu and gpu"; all nodes if question is empty.
func (n *Node) Find(question string) ([]Offer, error) {
	offers, err := n.native.now("find", optional(question))
	return listOf(offers, func(item any) Offer {
		all := fieldsOf(item)
		offer := Offer{Identity: all.text(), State: all.text(), Tags: all.texts()}
		// The engine writes nothing else here.
		_ = Data(field[jsonText](all)).Decode(&offer.Metadata)
		return offer
	}), err
}

// Close finishes running calls within ten seconds, delivers events, and disconnects.
func (n *Node) Close() error {
	_, err := n.native.now("close")
	return err
}
