package aspen

import (
	"context"
	"time"
)

// Log is a log of the mesh: events that nodes keep on disk and every program can follow.
type Log struct {
	Name   string
	native *object
}

// LogOptions say how a log is created.
type LogOptions struct {
	// Replicas is the number of nodes that store it: three, or all if there are fewer, unless you set it.
	Replicas uint64
	// Keep is the time for which it keeps events: for ever, unless you set it.
	Keep time.Duration
}

// Log returns a log by its name. Its first use creates it.
func (n *Node) Log(name string, options ...LogOptions) (*Log, error) {
	chosen := only(options)
	native, err := n.native.now("log", name, count(chosen.Replicas), lasting(chosen.Keep))
	if err != nil {
		return nil, err
	}
	return &Log{name, native.(*object)}, nil
}

// Logs returns the names of all logs.
func (n *Node) Logs(ctx context.Context) ([]string, error) {
	names, err := n.native.do(ctx, "logs")
	return textsOf(names), err
}

// RemoveLog removes a log with all its events.
func (n *Node) RemoveLog(ctx context.Context, name string) error {
	_, err := n.native.do(ctx, "remove_log", name)
	return err
}

// LogEvent is an event of a log.
type LogEvent struct {
	// Sequence is its number, from 0 without gaps.
	Sequence uint64
	// Time is when it was appended.
	Time time.Time
	Data Data
	// Lost counts the events before this one that the log dropped before they were read.
	Lost    uint64
	Subject string
	Headers map[string]string
	Key     string
}

func logEventOf(item any) LogEvent {
	all := fieldsOf(item)
	return LogEvent{all.number(), all.time(), all.data(), all.number(), all.text(), all.headers(), all.text()}
}

// AppendOptions say what an event has beside its data.
type AppendOptions struct {
	// ID makes a repeat safe: with the id of a recent append, nothing is stored.
	ID string
	// Subject is what readers filter by, such as orders.eu.new.
	Subject string
	// Key orders events: a group handles those with the same key one at a time.
	Key     string
	Headers map[string]string
}

// Append appends an event, and returns its number once most replicas have stored it.
func (l *Log) Append(ctx context.Context, event any, options ...AppendOptions) (uint64, error) {
	data, err := encode(event)
	if err != nil {
		return 0, err
	}
	chosen := only(options)
	number, err := l.native.do(
		ctx, "append", data, metadata(ctx, chosen.Subject, chosen.Key, chosen.Headers), optional(chosen.ID),
	)
	return numberOf(number), err
}

// AppendMany appends several events, all or none, and returns the number of the first.
func (l *Log) AppendMany(ctx context.Context, events ...any) (uint64, error) {
	encoded, err := encodeAll(events)
	if err != nil {
		return 0, err
	}
	number, err := l.native.do(ctx, "append_many", encoded, metadata(ctx, "", "", nil))
	return numberOf(number), err
}

// ReadOptions say where a reader of a log begins: at the first event unless you set one of them.
type ReadOptions struct {
	// Since is the number of the first event.
	Since uint64
	// Last is how many events before the end to begin.
	Last uint64
	// OnlyNew leaves out all events that are there.
	OnlyNew bool
	// SinceTime is the time of the first event.
	SinceTime time.Time
	// Subject is a filter, in which * matches one word, and a final > matches the rest.
	Subject string
}

func (o ReadOptions) arguments() []any {
	if o.OnlyNew {
		return []any{nil, uint64(0), nil, optional(o.Subject)}
	}
	return []any{count(o.Since), count(o.Last), moment(o.SinceTime), optional(o.Subject)}
}

// Read returns the events that are there now.
func (l *Log) Read(ctx context.Context, options ...ReadOptions) (*Stream[LogEvent], error) {
	events, err := l.native.do(ctx, "read", only(options).arguments()...)
	return streamOf(events, err, sure(logEventOf))
}

// Tail returns the events that are there, then each new one. It waits through outages.
func (l *Log) Tail(ctx context.Context, options ...ReadOptions) (*Stream[LogEvent], error) {
	events, err := l.native.do(ctx, "tail", only(options).arguments()...)
	return streamOf(events, err, sure(logEventOf))
}

// End returns the number of the next event.
func (l *Log) End(ctx context.Context) (uint64, error) {
	number, err := l.native.do(ctx, "end")
	return numberOf(number), err
}

// Trim drops old events, and returns the number of the first that is left.
func (l *Log) Trim(ctx context.Context, before uint64) (uint64, error) {
	number, err := l.native.do(ctx, "trim", before)
	return numberOf(number), err
}
