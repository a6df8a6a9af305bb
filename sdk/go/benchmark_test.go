package aspen

import (
	"context"
	"testing"
)

func pair(b *testing.B) (here, there *Cluster) {
	var err error
	if here, err = Start(context.Background()); err != nil {
		b.Fatal(err)
	}
	if there, err = Start(context.Background()); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		here.Close()
		there.Close()
	})
	return here, there
}

func BenchmarkCall(b *testing.B) {
	here, there := pair(b)
	_, err := there.Serve("bench", Methods{
		"echo": Unary(func(_ context.Context, number int) (int, error) { return number, nil }),
	})
	if err != nil {
		b.Fatal(err)
	}
	client, response := here.Client("bench"), 0
	if err := client.Call(context.Background(), "echo", 1, &response); err != nil {
		b.Fatal(err)
	}
	b.ResetTimer()
	for i := 0; i < b.N; i++ {
		if err := client.Call(context.Background(), "echo", i, &response); err != nil || response != i {
			b.Fatal(err, response)
		}
	}
}

func BenchmarkPublish(b *testing.B) {
	here, there := pair(b)
	ctx := context.Background()
	events, err := there.Subscribe(ctx, "bench")
	if err != nil {
		b.Fatal(err)
	}
	done := make(chan error)
	go func() {
		for i := 0; i < b.N; i++ {
			event, err := events.Next(ctx)
			if err != nil || event.Lost > 0 {
				done <- err
				return
			}
		}
		done <- nil
	}()
	event := make([]byte, 64)
	b.ResetTimer()
	for i := 0; i < b.N; i++ {
		if _, err := here.Publish(ctx, "bench", event); err != nil {
			b.Fatal(err)
		}
	}
	if err := <-done; err != nil {
		b.Fatal(err)
	}
}
