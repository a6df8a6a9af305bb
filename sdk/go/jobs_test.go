package aspen

import (
	"context"
	"errors"
	"testing"
)

type traceKey struct{}

// checkJobsAndTraces submits a job that makes a call. Both must continue the trace.
func checkJobsAndTraces(t *testing.T, cluster *Cluster) {
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	InjectTrace = func(ctx context.Context, headers map[string]string) {
		headers["traceparent"], _ = ctx.Value(traceKey{}).(string)
	}
	ExtractTrace = func(ctx context.Context, headers map[string]string) context.Context {
		return context.WithValue(ctx, traceKey{}, headers["traceparent"])
	}
	defer func() { InjectTrace = nil }()
	tell := func(ctx context.Context, _ any) (any, error) { return ctx.Value(traceKey{}), nil }
	_, err := cluster.Serve("trace", Methods{"tell": Unary(tell)})
	must(t, err)
	ask := func(ctx context.Context, job Job) (told any, err error) {
		if job.Attempt == 1 {
			panic("a bug")
		}
		err = cluster.Client("trace").Idempotent().Call(ctx, "tell", nil, &told)
		return told, err
	}
	ctx, stop := context.WithCancel(context.WithValue(within(t), traceKey{}, trace))
	stopped := make(chan error)
	go func() { stopped <- cluster.Work(ctx, map[string]JobFunc{"ask": ask}) }()
	for retries, expected := range []error{ErrCallFailed, nil} {
		id, err := cluster.Submit(ctx, "ask", nil, SubmitOptions{Policy: JobPolicy{Retries: uint64(retries)}})
		must(t, err)
		result, err := cluster.JobResult(ctx, id)
		if !errors.Is(err, expected) || err == nil && result.String() != `"`+trace+`"` {
			t.Errorf("with %d retries: %s, %v", retries, result, err)
		}
	}
	stop()
	must(t, <-stopped)
}
