package aspen

import (
	"context"
	"time"
)

// ConsumeOptions say how a group consumes a log.
type ConsumeOptions struct {
	// Subject is a filter, in which * matches one word, and a final > matches the rest.
	Subject string
	// Since, SinceTime or OnlyNew says where a new group begins: at the oldest event, unless you set one.
	Since     uint64
	SinceTime time.Time
	OnlyNew   bool
	// AckTimeout is the time after which a message without an acknowledgement has failed. Default: 30 seconds.
	AckTimeout time.Duration
	// MaxAttempts is the number of attempts after which an event is a dead letter. Default: 10.
	MaxAttempts uint64
	// Backoff is the wait before the first retry, which doubles up to MaxBackoff. Defaults: a second, and a minute.
	Backoff, MaxBackoff time.Duration
}

// Delivery is a message of a consumer group. ExtractTrace with its Headers continues its trace.
type Delivery struct {
	LogEvent
	// Attempt is the number of this delivery, from 1.
	Attempt  uint64
	batch    uint64
	consumer *object
}

// Consume shares the events with the other consumers of a group, which remembers what is done. It waits through
// outages. Read the stream in several goroutines to handle several events at once.
func (l *Log) Consume(ctx context.Context, group string, options ...ConsumeOptions) (*Stream[Delivery], error) {
	o := only(options)
	from := ReadOptions{Since: o.Since, SinceTime: o.SinceTime, OnlyNew: o.OnlyNew, Subject: o.Subject}
	arguments := append([]any{group}, from.arguments()...)
	arguments = append(arguments, lasting(o.AckTimeout), count(o.MaxAttempts), lasting(o.Backoff), lasting(o.MaxBackoff))
	consumer, err := l.native.do(ctx, "consume", arguments...)
	return streamOf(consumer, err, sure(func(item any) Delivery {
		parts := item.([]any)
		return Delivery{logEventOf(parts[0]), numberOf(parts[1]), numberOf(parts[2]), consumer.(*object)}
	}))
}

// Ack says that the event is done, and waits until that is stored.
func (d Delivery) Ack(ctx context.Context) error {
	_, err := d.consumer.do(ctx, "ack", d.Sequence, d.batch)
	return err
}

// AckAsync does not wait, which is much faster. If the program is killed, its last events come again.
func (d Delivery) AckAsync() error {
	_, err := d.consumer.now("ack", d.Sequence, d.batch, false)
	return err
}

// Retry says that this attempt has failed. A Delay replaces the group's backoff.
func (d Delivery) Retry(ctx context.Context, options ...RetryOptions) error {
	chosen := only(options)
	_, err := d.consumer.do(ctx, "retry", d.Sequence, d.batch, lasting(chosen.Delay), chosen.Reason)
	return err
}

// Reject makes the event a dead letter at once.
func (d Delivery) Reject(ctx context.Context, reason string) error {
	_, err := d.consumer.do(ctx, "reject", d.Sequence, d.batch, reason)
	return err
}

// Extend starts the AckTimeout again. It returns false if that is over already.
func (d Delivery) Extend() (bool, error) { return yesOf(d.consumer.now("extend", d.Sequence, d.batch)) }

// GroupStatus says how far a group is, as "aspen log consumers" does.
type GroupStatus struct {
	Group                                       string
	Consumers, Position, Lag, Retrying, Trimmed uint64
	InFlight                                    uint64 `json:"in_flight"`
	DeadLetters                                 uint64 `json:"dead_letters"`
}

// Consumers returns the consumer groups of this log.
func (l *Log) Consumers(ctx context.Context) ([]GroupStatus, error) {
	return decoded[[]GroupStatus](l.native.do(ctx, "consumers"))
}

// ResetGroup has a group continue at an event, and returns the number of the first event that it gets.
func (l *Log) ResetGroup(ctx context.Context, group string, to uint64) (uint64, error) {
	number, err := l.native.do(ctx, "reset_group", group, to)
	return numberOf(number), err
}

// ResetGroupToTime is ResetGroup for the first event since a time.
func (l *Log) ResetGroupToTime(ctx context.Context, group string, to time.Time) (uint64, error) {
	number, err := l.native.do(ctx, "reset_group", group, nil, moment(to))
	return numberOf(number), err
}

// RemoveGroup removes a group with its position and its dead letters.
func (l *Log) RemoveGroup(ctx context.Context, group string) error {
	_, err := l.native.do(ctx, "remove_group", group)
	return err
}

// DeadLetter is an event that a group has given up.
type DeadLetter struct {
	Sequence, Attempts uint64
	Reason             string
}

// DeadLetters returns the events that a group has given up.
func (l *Log) DeadLetters(ctx context.Context, group string) ([]DeadLetter, error) {
	return decoded[[]DeadLetter](l.native.do(ctx, "dead_letters", group))
}

// RetryDeadLetters delivers all dead letters again, and returns how many there were.
func (l *Log) RetryDeadLetters(ctx context.Context, group string) (uint64, error) {
	number, err := l.native.do(ctx, "retry_dead_letters", group)
	return numberOf(number), err
}
