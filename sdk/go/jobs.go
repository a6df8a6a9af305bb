package aspen

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// JobPolicy says how often and how long a job runs. By default it has one attempt without a timeout.
type JobPolicy struct {
	Retries                      uint64
	Timeout, Backoff, MaxBackoff time.Duration
}

func (p JobPolicy) argument() any {
	return []any{count(p.Retries), lasting(p.Timeout), lasting(p.Backoff), lasting(p.MaxBackoff), nil}
}

// SubmitOptions say when and how a job runs.
type SubmitOptions struct {
	Policy JobPolicy
	// Priority is low, normal, high or critical.
	Priority string
	Delay    time.Duration
	Tags     []string
	// After has the ids of jobs that must complete first.
	After []string
	// IdempotencyKey makes a repeat safe: while a job of this type has the key, Submit returns that job.
	IdempotencyKey string
	// OrderKey orders jobs: those of one type with the same key run one at a time.
	OrderKey string
}

func (c *Cluster) jobs(ctx context.Context, operation string, arguments ...any) (any, error) {
	jobs, err := c.native.now("jobs")
	if err != nil {
		return nil, err
	}
	return jobs.(*object).do(ctx, operation, arguments...)
}

// Submit stores a job with JSON data, and returns its id.
func (c *Cluster) Submit(ctx context.Context, jobType string, data any, options ...SubmitOptions) (string, error) {
	text, err := toJSON(data)
	if err != nil {
		return "", err
	}
	o := only(options)
	admitted, err := c.jobs(
		ctx, "submit", jobType, text, o.Policy.argument(), optional(o.Priority), lasting(o.Delay), nil, o.Tags, o.After,
		nil, optional(o.IdempotencyKey), optional(o.OrderKey), false, nil, optional(traced(ctx, nil)["traceparent"]),
	)
	if err != nil {
		return "", err
	}
	return textsOf(admitted)[0], nil
}

// JobResult waits until a job is finished, and returns its result. For a job that has failed or was cancelled, it
// returns ErrCallFailed with the code JOB_FAILED.
func (c *Cluster) JobResult(ctx context.Context, id string) (Data, error) {
	done, err := c.jobs(ctx, "wait", id)
	if err != nil {
		return nil, err
	}
	parts := fields(done.([]any))
	info := field[record](&parts).fields
	if status, reason := info[2], info[8]; status != "completed" {
		return nil, &Error{Kind: ErrCallFailed, Code: "JOB_FAILED", Message: fmt.Sprintf("%s: %v: %v", id, status, reason)}
	}
	return parts.data(), nil
}

// CancelJob cancels a job.
func (c *Cluster) CancelJob(ctx context.Context, id, reason string) error {
	_, err := c.jobs(ctx, "cancel", id, optional(reason))
	return err
}

// Job is one attempt of a job.
type Job struct {
	ID, Type string
	// Attempt counts from 1.
	Attempt uint64
	Data    Data
	native  *object
}

// Write appends to the job's log.
func (j Job) Write(text []byte) (int, error) {
	_, err := j.native.now("log", text)
	return len(text), err
}

// JobFunc runs a job and returns its result. The context ends with a timeout, a cancellation or the worker's stop.
type JobFunc func(ctx context.Context, job Job) (any, error)

// ErrDoNotRetry fails a job at once, if its function returns or wraps it.
var ErrDoNotRetry = errors.New("do not retry")

// WorkOptions say how a worker runs jobs.
type WorkOptions struct {
	// Policy counts for jobs that have none of their own.
	Policy JobPolicy
	// Slots is the number of jobs at the same time. Default: 1.
	Slots uint64
	// Grace is the time that jobs have to finish when the worker stops. Default: 25 seconds.
	Grace time.Duration
}

// Work runs the jobs of these types until the context ends, and then lets the running jobs finish.
func (c *Cluster) Work(ctx context.Context, functions map[string]JobFunc, options ...WorkOptions) error {
	o := only(options)
	if o.Slots == 0 {
		o.Slots = 1
	}
	if o.Grace == 0 {
		o.Grace = 25 * time.Second
	}
	var offers []any
	for jobType := range functions {
		offers = append(offers, []any{jobType, o.Policy.argument()})
	}
	started, err := c.jobs(ctx, "work", offers, o.Slots, nil, nil, o.Grace)
	if err != nil {
		return err
	}
	worker := started.(*object)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		<-ctx.Done()
		worker.now("stop", false)
	}()
	for {
		next, err := worker.do(context.Background(), "next")
		if next == nil || err != nil {
			return err
		}
		parts := fields(next.([]any))
		native := field[*object](&parts)
		job := Job{parts.text(), parts.text(), parts.number(), parts.data(), native}
		_, traceparent := parts.time(), parts.text()
		go job.run(functions[job.Type], map[string]string{"traceparent": traceparent})
	}
}

func (j Job) run(function JobFunc, trace map[string]string) {
	ctx, cancel := context.WithCancel(ExtractTrace(context.Background(), trace))
	defer cancel()
	go func() {
		j.native.do(ctx, "interrupted")
		cancel()
	}()
	result, err := protect(func(context.Context, []any) (any, error) { return responseOf(function(ctx, j)) }, ctx, nil)
	if err != nil {
		j.native.now("fail", []byte(err.Error()), errors.Is(err, ErrDoNotRetry))
	} else {
		j.native.now("complete", result)
	}
}
