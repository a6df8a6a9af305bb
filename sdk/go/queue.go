package aspen

import (
	"context"
	"time"
)

// Queue is a queue of work. [Queue.Messages] takes one message after the other.
type Queue struct{ native *object }

// Queue returns a queue, which exists as soon as it has a message.
func (c *Cluster) Queue(name string) (*Queue, error) {
	native, err := c.native.now("queue", name)
	if err != nil {
		return nil, err
	}
	return &Queue{native.(*object)}, nil
}

// Message is a message of a queue, which this program works on.
type Message struct {
	ID uint64
	// Data is what was enqueued.
	Data Data
	// Receipt proves to the queue which delivery the program means.
	Receipt string
	// Attempts counts the deliveries, this one included.
	Attempts uint64
	// Group is empty, or that of messages that are delivered in order.
	Group string
}

func messageOf(item any) Message {
	all := fieldsOf(item)
	return Message{all.number(), all.data(), all.text(), all.number(), all.text()}
}

// EnqueueOptions say how a message is delivered.
type EnqueueOptions struct {
	// Delay is the time until consumers can have it.
	Delay time.Duration
	// Group has its messages delivered in order, one at a time.
	Group string
	// DeduplicationID has a second message with the same text ignored for five minutes.
	DeduplicationID string
}

// Enqueue adds a message, and returns its number.
func (q *Queue) Enqueue(ctx context.Context, data any, options ...EnqueueOptions) (uint64, error) {
	encoded, err := encode(data)
	if err != nil {
		return 0, err
	}
	chosen := only(options)
	id, err := q.native.do(
		ctx, "enqueue", encoded, lasting(chosen.Delay), optional(chosen.Group), optional(chosen.DeduplicationID),
	)
	return numberOf(id), err
}

// MessagesOptions say how messages are taken.
type MessagesOptions struct {
	// Visibility is the time after which others get a message if this program dies: 30 seconds unless you set it.
	Visibility time.Duration
}

// Messages takes one message after the other. Work on several at once with several streams.
//
// The program keeps a message until it acknowledges it, gives it back, asks for the next one or closes the stream,
// however long that takes. Close the stream only after the work: others get the message then.
func (q *Queue) Messages(options ...MessagesOptions) (*Stream[Message], error) {
	native, err := q.native.now("messages", lasting(only(options).Visibility))
	messages, err := streamOf(native, err, sure(messageOf))
	if err == nil {
		messages.most = 1
	}
	return messages, err
}

// DequeueOptions say how a message is taken.
type DequeueOptions struct {
	// Visibility is the time after which others get it unless it is acknowledged or extended: 30 seconds unless you
	// set it.
	Visibility time.Duration
	// NoWait returns ErrTimedOut at once if there is no message.
	NoWait bool
}

// Dequeue waits for the next message until the context ends.
func (q *Queue) Dequeue(ctx context.Context, options ...DequeueOptions) (Message, error) {
	chosen, timeout := only(options), remaining(ctx)
	if chosen.NoWait {
		timeout = time.Duration(0)
	}
	value, err := q.native.doUntil(ctx, "dequeue", 1, timeout, lasting(chosen.Visibility))
	if err != nil {
		return Message{}, err
	}
	messages, _ := value.([]any)
	if len(messages) == 0 {
		return Message{}, &Error{Kind: ErrTimedOut, Message: "no message came in time"}
	}
	return messageOf(messages[0]), nil
}

// Acknowledge removes a message that is done.
func (q *Queue) Acknowledge(ctx context.Context, message Message) error {
	_, err := q.native.do(ctx, "acknowledge", message.Receipt)
	return err
}

// RetryOptions say how a message is given back.
type RetryOptions struct {
	// Delay is the time until consumers can have it.
	Delay time.Duration
	// Reason is for people who look at the queue.
	Reason string
}

// Retry gives a message back, to be delivered again.
func (q *Queue) Retry(ctx context.Context, message Message, options ...RetryOptions) error {
	chosen := only(options)
	_, err := q.native.do(ctx, "retry", message.Receipt, lasting(chosen.Delay), optional(chosen.Reason))
	return err
}

// Reject moves a message to the dead letters. The reason may be empty.
func (q *Queue) Reject(ctx context.Context, message Message, reason string) error {
	_, err := q.native.do(ctx, "reject", message.Receipt, optional(reason))
	return err
}

// Extend keeps a message for so long from now on.
func (q *Queue) Extend(ctx context.Context, message Message, time time.Duration) error {
	_, err := q.native.do(ctx, "extend", message.Receipt, time)
	return err
}

// QueueStatus has the numbers of messages in a queue.
type QueueStatus struct {
	Ready    uint64 `json:"ready"`
	Delayed  uint64 `json:"delayed"`
	InFlight uint64 `json:"in_flight"`
	Dead     uint64 `json:"dead"`
}

// Status returns how many messages the queue has.
func (q *Queue) Status(ctx context.Context) (QueueStatus, error) {
	var status QueueStatus
	value, err := q.native.do(ctx, "status")
	if err != nil {
		return status, err
	}
	return status, decode(value, &status)
}
