package aspen

/*
#cgo LDFLAGS: -L${SRCDIR}/lib -laspen -lm -ldl -lpthread
#cgo darwin LDFLAGS: -framework CoreFoundation -framework Security -liconv
#include "aspen.h"
*/
import "C"

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"
	"unsafe"
)

// entered limits how many goroutines are in the library at once. None waits there, but each holds a thread,
// and Go keeps all threads that it ever needed.
var entered = make(chan struct{}, 16)

// Time that an operation has to end by itself after the deadline of its context, so that its own error is
// known.
const grace = time.Second

// object is something of the library with operations.
type object struct {
	handle uint64
	class  string
}

// newObject takes a handle, which is freed with the object.
func newObject(handle uint64, class string) *object {
	made := &object{handle, class}
	runtime.SetFinalizer(made, func(o *object) { C.aspen_free(C.aspen_handle(o.handle)) })
	return made
}

// engine is where everything begins.
var engine = &object{class: "Engine"}

// observe hears of each operation, for tests.
var observe func(class, operation string)

// operation is one that may go on. Its result is there once done is closed.
type operation struct {
	name   string
	number uint64
	done   chan struct{}
	value  any
	err    error
}

// messenger brings results and calls from the library to goroutines. One thread waits for all of them.
type messenger struct {
	queue      C.aspen_handle
	lock       sync.Mutex
	last       uint64
	operations map[uint64]*operation
	functions  map[function]handler
	calls      map[uint64]context.CancelFunc
}

// handler answers a call.
type handler func(ctx context.Context, arguments []any) (any, error)

var (
	theMessenger messenger
	startOnce    sync.Once
)

func theQueue() *messenger {
	startOnce.Do(func() {
		m := &theMessenger
		m.operations = map[uint64]*operation{}
		m.functions = map[function]handler{}
		m.calls = map[uint64]context.CancelFunc{}
		if C.aspen_queue(&m.queue) != C.ASPEN_OK {
			panic("aspen: cannot make a queue")
		}
		go m.run()
	})
	return &theMessenger
}

// bytesOf takes the bytes that the library returned.
func bytesOf(data *C.aspen_bytes) []byte {
	defer C.aspen_bytes_free(data)
	if data.len == 0 {
		return nil
	}
	return append([]byte(nil), unsafe.Slice((*byte)(unsafe.Pointer(data.data)), int(data.len))...)
}

// lastError is that of this thread.
func lastError() error {
	last := C.aspen_last_error()
	return &Error{
		Kind:    kindOf(int64(last.status)),
		Message: C.GoString(last.message),
		Hint:    C.GoString(last.hint),
		Code:    C.GoString(last.code),

		isOfEngine: true,
	}
}

// begin begins an operation.
func (o *object) begin(name string, arguments ...any) *operation {
	if observe != nil {
		observe(o.class, name)
	}
	m := theQueue()
	begun := &operation{name: name, done: make(chan struct{})}
	// The name ends with NUL, and the arguments follow in the same memory.
	data := append(make([]byte, 0, 128), name...)
	data = appendValue(append(data, 0), arguments)

	m.lock.Lock()
	m.last++
	begun.number = m.last
	m.operations[begun.number] = begun
	m.lock.Unlock()

	entered <- struct{}{}
	defer func() { <-entered }()
	// The last error is that of a thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var result C.aspen_bytes
	status := C.aspen_begin(
		m.queue, C.uint64_t(begun.number), C.aspen_handle(o.handle),
		(*C.char)(unsafe.Pointer(&data[0])),
		unsafe.Pointer(&data[len(name)+1]), C.size_t(len(data)-len(name)-1),
		&result,
	)
	runtime.KeepAlive(o)
	switch {
	case status == C.ASPEN_PENDING:
		return begun
	case status == C.ASPEN_OK:
		begun.value = (&reader{bytesOf(&result)}).value()
	default:
		begun.err = lastError()
	}
	m.forget(begun.number)
	close(begun.done)
	return begun
}

// forget removes an operation from those that wait for a result.
func (m *messenger) forget(number uint64) *operation {
	m.lock.Lock()
	defer m.lock.Unlock()
	known := m.operations[number]
	delete(m.operations, number)
	return known
}

// cancel ends an operation, and returns whether it did. Otherwise its result is there in a moment.
func (o *operation) cancel() bool {
	m := theQueue()
	if !C.aspen_cancel(m.queue, C.uint64_t(o.number)) {
		return false
	}
	m.forget(o.number)
	return true
}

// result waits for the result, and returns it.
func (o *operation) result() (any, error) {
	<-o.done
	return o.value, o.err
}

// do does an operation, unless its context ends before.
func (o *object) do(ctx context.Context, name string, arguments ...any) (any, error) {
	return o.doWithin(ctx, 0, name, arguments...)
}

// doUntil does an operation that knows the deadline of its context, and has an error of its own for it.
func (o *object) doUntil(ctx context.Context, name string, arguments ...any) (any, error) {
	return o.doWithin(ctx, grace, name, arguments...)
}

func (o *object) doWithin(ctx context.Context, grace time.Duration, name string, arguments ...any) (any, error) {
	if errors.Is(ctx.Err(), context.Canceled) || ctx.Err() != nil && grace == 0 {
		return nil, ended(ctx, name)
	}
	begun := o.begin(name, arguments...)
	select {
	case <-begun.done:
		return begun.result()
	case <-ctx.Done():
	}
	if grace > 0 && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		timer := time.NewTimer(grace)
		defer timer.Stop()
		select {
		case <-begun.done:
		case <-timer.C:
		}
	}
	if begun.cancel() {
		return nil, ended(ctx, name)
	}
	return begun.result()
}

// remaining returns the time until the deadline of a context, as an argument.
func remaining(ctx context.Context) any {
	deadline, has := ctx.Deadline()
	if !has {
		return nil
	}
	left := time.Until(deadline)
	if left < 0 {
		left = 0
	}
	return left
}

// now does an operation that does not wait.
func (o *object) now(name string, arguments ...any) (any, error) {
	return o.begin(name, arguments...).result()
}

// run takes the messages of the library, one after the other, as long as the program runs.
func (m *messenger) run() {
	for {
		var messages C.aspen_bytes
		if C.aspen_queue_next(m.queue, -1, &messages) != C.ASPEN_OK {
			return
		}
		for all := (reader{bytesOf(&messages)}); len(all.left) > 0; {
			m.take(all.value().([]any))
		}
	}
}

func (m *messenger) take(message []any) {
	number := numberOf(message[1])
	switch message[0].(int64) {
	case 0, 1:
		known := m.forget(number)
		if known == nil {
			return
		}
		if message[0].(int64) == 0 {
			known.value = message[2]
		} else {
			known.err = &Error{
				Kind:    kindOf(message[2].(int64)),
				Message: message[3].(string),
				Hint:    message[4].(string),
				Code:    message[5].(string),

				isOfEngine: true,
			}
		}
		close(known.done)
	case 2:
		m.answer(function(number), numberOf(message[2]), message[3].([]any))
	case 3:
		m.endCall(number)
	case 4:
		m.lock.Lock()
		delete(m.functions, function(number))
		m.lock.Unlock()
	}
}

// share gives a function a number, by which the library calls it.
func (m *messenger) share(shared handler) function {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.last++
	m.functions[function(m.last)] = shared
	return function(m.last)
}

// answer runs a function in a goroutine of its own.
func (m *messenger) answer(called function, call uint64, arguments []any) {
	ctx, cancel := context.WithCancel(context.Background())
	m.lock.Lock()
	shared := m.functions[called]
	m.calls[call] = cancel
	m.lock.Unlock()
	go func() {
		defer m.endCall(call)
		value, err := protect(shared, ctx, arguments)
		entered <- struct{}{}
		defer func() { <-entered }()
		if err == nil {
			data := appendValue(nil, value)
			C.aspen_answer(C.aspen_handle(call), unsafe.Pointer(&data[0]), C.size_t(len(data)))
			return
		}
		known := chosen(ctx, err)
		code, message := append([]byte(known.Code), 0), append([]byte(known.Message), 0)
		C.aspen_refuse(
			C.aspen_handle(call), C.int32_t(statusOf(known.Kind)),
			(*C.char)(unsafe.Pointer(&code[0])), (*C.char)(unsafe.Pointer(&message[0])),
		)
	}()
}

// endCall ends the context of a call.
func (m *messenger) endCall(call uint64) {
	m.lock.Lock()
	cancel := m.calls[call]
	delete(m.calls, call)
	m.lock.Unlock()
	if cancel != nil {
		cancel()
	}
}
