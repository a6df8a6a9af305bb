package aspen

import (
	"context"
	"errors"
	"io"
	"runtime"
	"sync/atomic"
)

// Items that a stream gets at once.
const mostItems = 1024

// Stream has items that come one after the other.
//
//	for {
//		event, err := events.Next(ctx)
//		if err != nil {
//			break // io.EOF at the end
//		}
//	}
//
// Several goroutines may read one stream; each item goes to one of them.
type Stream[T any] struct {
	source *object
	// most is how many items it gets at once.
	most    int
	convert func(any) (T, error)
	// turn is held by the goroutine that reads.
	turn     chan struct{}
	items    []any
	fetching *operation
	isOver   bool
	isClosed atomic.Bool
}

// streamOf makes a stream of a result.
func streamOf[T any](source any, err error, convert func(any) (T, error)) (*Stream[T], error) {
	if err != nil {
		return nil, err
	}
	made := &Stream[T]{source: source.(*object), most: mostItems, convert: convert, turn: make(chan struct{}, 1)}
	runtime.SetFinalizer(made, func(s *Stream[T]) {
		if s.fetching != nil {
			s.fetching.cancel()
		}
	})
	return made, nil
}

// sure makes a conversion that cannot fail one for streams.
func sure[T any](convert func(any) T) func(any) (T, error) {
	return func(item any) (T, error) { return convert(item), nil }
}

// dataOf is JSON text as data.
func dataOf(item any) Data {
	text, _ := item.(jsonText)
	return Data(text)
}

// Next waits for the next item. It returns io.EOF after the last one, or the error that ended the stream. A
// reader whose context ends loses no item: the next one gets it.
func (s *Stream[T]) Next(ctx context.Context) (T, error) {
	var none T
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return none, ended(ctx, "next")
	}
	defer func() { <-s.turn }()
	for {
		switch {
		case s.isClosed.Load() || s.isOver && len(s.items) == 0:
			return none, io.EOF
		case ctx.Err() != nil:
			return none, ended(ctx, "next")
		case len(s.items) > 0:
			item := s.items[0]
			s.items[0] = nil
			s.items = s.items[1:]
			return s.convert(item)
		}
		if s.fetching == nil {
			s.fetching = s.source.begin("next", s.most)
		}
		select {
		case <-s.fetching.done:
		case <-ctx.Done():
			return none, ended(ctx, "next")
		}
		found, err := s.fetching.result()
		s.fetching = nil
		if err != nil {
			s.isOver = true
			return none, err
		}
		s.items, _ = found.([]any)
		s.isOver = len(s.items) == 0
	}
}

// All goes through the items: for event, err := range events.All(ctx), since Go 1.23. An error ends it; the
// end of the stream is none. The stream stays open.
func (s *Stream[T]) All(ctx context.Context) func(yield func(T, error) bool) {
	return func(yield func(T, error) bool) {
		for {
			item, err := s.Next(ctx)
			if errors.Is(err, io.EOF) || !yield(item, err) || err != nil {
				return
			}
		}
	}
}

// Close ends the stream, and with it each reader that waits.
func (s *Stream[T]) Close() error {
	if s.isClosed.Swap(true) {
		return nil
	}
	_, err := s.source.now("close")
	return err
}
