package aspen

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"time"
)

func TestACancelledReaderLosesNoEvent(t *testing.T) {
	a, b, ctx := node(t), node(t), within(t)
	events, err := b.Subscribe(ctx, "numbers")
	must(t, err)
	next := 0
	for number := 0; number < 200; number++ {
		_, err := a.Publish(ctx, "numbers", number)
		must(t, err)
		// The event comes before, while or after the reader is cancelled.
		short, cancel := context.WithTimeout(ctx, time.Duration(number%7)*50*time.Microsecond)
		event, err := events.Next(short)
		cancel()
		if errors.Is(err, ErrTimedOut) && errors.Is(err, context.DeadlineExceeded) {
			continue
		}
		must(t, err)
		if event.Data.String() != fmt.Sprint(next) {
			t.Fatalf("%s instead of %d", event.Data, next)
		}
		next++
	}
	for ; next < 200; next++ {
		event, err := events.Next(ctx)
		must(t, err)
		if event.Data.String() != fmt.Sprint(next) {
			t.Fatalf("%s instead of %d", event.Data, next)
		}
	}
}

func TestASecondOptionsArgumentIsNotIgnored(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("the call used the first one and ignored the second one")
		}
	}()
	only([]GetOptions{{}, {}})
}

func TestStreamsEnd(t *testing.T) {
	a, ctx := node(t), within(t)
	for _, closing := range []string{"stream", "node"} {
		events, err := a.Subscribe(ctx, "a")
		must(t, err)
		ended := make(chan error)
		for i := 0; i < 3; i++ {
			go func() {
				_, err := events.Next(ctx)
				ended <- err
			}()
		}
		time.Sleep(10 * time.Millisecond)
		if closing == "stream" {
			must(t, events.Close())
		} else {
			must(t, a.Close())
		}
		for i := 0; i < 3; i++ {
			if err := <-ended; err != io.EOF {
				t.Errorf("the %s is closed, and the reader has %v", closing, err)
			}
		}
		must(t, events.Close())
	}
}

func TestAllGoesThroughTheItems(t *testing.T) {
	a, b, ctx := node(t), node(t), within(t)
	_, err := b.Serve("math", Methods{
		"count": ServerStream(func(_ context.Context, end int, send func(int) error) error {
			for number := 0; number < end; number++ {
				if err := send(number); err != nil {
					return err
				}
			}
			return errors.New("that was all")
		}),
	})
	must(t, err)
	numbers, err := a.Client("math").Stream(ctx, "count", 3)
	must(t, err)
	var got []string
	numbers.All(ctx)(func(number Data, err error) bool {
		got = append(got, fmt.Sprintf("%s %v", number, errors.Is(err, ErrInternal)))
		return true
	})
	if fmt.Sprint(got) != "[0 false 1 false 2 false  true]" {
		t.Error(got)
	}
}

func TestHandlersFail(t *testing.T) {
	a, b, ctx := node(t), node(t), within(t)
	_, err := b.Serve("errors", Methods{
		"plain": Unary(func(context.Context, any) (any, error) { return nil, errors.New("no") }),
		"panic": Unary(func(context.Context, any) (any, error) { panic("oh") }),
		"typed": Unary(func(context.Context, int) (any, error) { return nil, nil }),
	})
	must(t, err)
	client := a.Client("errors")
	var response int
	for method, expected := range map[string]error{
		"plain": ErrInternal, "panic": ErrInternal, "typed": ErrInvalidArgument,
	} {
		var known *Error
		err := client.Call(ctx, method, "text", &response)
		if !errors.As(err, &known) || known.Message == "" {
			t.Errorf("%s: %v", method, err)
		}
		if !errors.Is(err, expected) {
			t.Errorf("%s: %v is no %v", method, err, expected)
		}
		if expected == ErrInternal && known.Message != "errors."+method+": internal error" {
			t.Errorf("the caller sees %q", known.Message)
		}
	}
	if err := client.Call(ctx, "typed", func() {}, nil); !errors.Is(err, ErrInvalidArgument) {
		t.Error(err)
	}
	// A response that does not fit is an error, and one that is not wanted is none.
	if err := client.Call(ctx, "typed", 1, nil); err != nil {
		t.Error(err)
	}
}

// Threads of the process, as the system counts them.
func threads(t *testing.T) int {
	found, err := os.ReadDir("/proc/self/task")
	must(t, err)
	return len(found)
}

func TestThousandsOfWaitingGoroutinesHoldNoThreads(t *testing.T) {
	// A node answers 1,024 calls of one caller at once.
	const calls, others = 1000, 4000
	a, b, patient := node(t), node(t), within(t)
	var begun, ended atomic.Int32
	_, err := b.Serve("slow", Methods{"wait": Unary(func(ctx context.Context, _ any) (any, error) {
		begun.Add(1)
		<-ctx.Done()
		ended.Add(1)
		return nil, ctx.Err()
	})})
	must(t, err)
	kv, err := Connect(patient)
	must(t, err)
	defer kv.Close()
	lock, err := kv.Lock(patient, "waiting")
	must(t, err)

	ctx, cancel := context.WithCancel(patient)
	defer cancel()
	results := make(chan error, calls+others)
	for i := 0; i < calls; i++ {
		go func() { results <- a.Client("slow").Call(ctx, "wait", nil, nil) }()
	}
	for i := 0; i < others; i++ {
		go func() { results <- lock.Lost(ctx) }()
	}
	soon(t, func() bool { return begun.Load() == calls })
	if now := threads(t); now > 64 {
		t.Errorf("%d threads", now)
	}
	cancel()
	for i := 0; i < calls+others; i++ {
		if err := <-results; !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
	}
	soon(t, func() bool { return ended.Load() == calls })
}

func TestALostLockEndsItsFunction(t *testing.T) {
	ctx := within(t)
	kv, err := Connect(ctx)
	must(t, err)
	defer kv.Close()
	must(t, kv.WithLock(ctx, "deploy", func(inner context.Context) error {
		if _, err := kv.Lock(ctx, "deploy", LockOptions{NoWait: true}); !errors.Is(err, ErrTimedOut) {
			t.Errorf("two hold it: %v", err)
		}
		return inner.Err()
	}))
	cli := filepath.Join(os.Getenv("NET_MESH_PROGRAMS"), "aspen")
	// The next holder has a token that is a little larger.
	lock, err := kv.Lock(ctx, "lost")
	must(t, err)
	must(t, lock.Close())
	err = kv.WithLock(ctx, "lost", func(inner context.Context) error {
		for token := lock.FencingToken; inner.Err() == nil; token++ {
			_ = exec.Command(cli, "lock", "release", "lost", fmt.Sprint(token)).Run()
		}
		return inner.Err()
	}, LockOptions{TTL: 3 * time.Second})
	if !errors.Is(err, ErrConflict) {
		t.Error(err)
	}
}

func TestWhatIsForgottenIsClosed(t *testing.T) {
	ctx := within(t)
	start := func() string {
		forgotten, err := Start(ctx, StartOptions{Identity: "forgotten"})
		must(t, err)
		events, err := forgotten.Subscribe(ctx, "a")
		must(t, err)
		short, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		// The reader gives up, and its operation continues.
		_, _ = events.Next(short)
		if _, err := Start(ctx, StartOptions{Identity: "forgotten"}); !errors.Is(err, ErrConflict) {
			t.Error(err)
		}
		return forgotten.Identity()
	}
	identity := start()
	for {
		runtime.GC()
		again, err := Start(ctx, StartOptions{Identity: "forgotten"})
		if errors.Is(err, ErrConflict) {
			continue
		}
		must(t, err)
		if again.Identity() != identity {
			t.Error("another identity")
		}
		must(t, again.Close())
		return
	}
}
