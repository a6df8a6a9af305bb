package aspen

import (
	"context"
	"errors"
	"fmt"
	"log"
	"runtime/debug"
)

// Method answers the calls of one method. Make it with Unary, ServerStream, ClientStream or BidiStream.
type Method struct {
	shape  string
	answer handler
}

// Methods are the methods of a service by their names.
type Methods map[string]Method

// Service is what a node serves.
type Service struct{ native *object }

// Close stops serving. Calls under way finish.
func (s *Service) Close() error {
	_, err := s.native.now("close")
	return err
}

type callerKey struct{}

// Caller returns the identity of the node that calls, from the context of a handler.
func Caller(ctx context.Context) string {
	caller, _ := ctx.Value(callerKey{}).(string)
	return caller
}

// protect runs a handler. If it panics, its caller gets an error, and the program continues.
func protect(shared handler, ctx context.Context, arguments []any) (value any, err error) {
	defer func() {
		if fault := recover(); fault != nil {
			value, err = nil, fmt.Errorf("a handler panicked: %v\n%s", fault, debug.Stack())
		}
	}()
	if len(arguments) > 1 {
		ctx = context.WithValue(ctx, callerKey{}, arguments[1])
	}
	if len(arguments) > 3 {
		ctx = ExtractTrace(ctx, (&fields{arguments[3]}).headers())
	}
	return shared(ctx, arguments)
}

// chosen returns the error that a caller gets. A handler chooses it by returning an [Error]. Others say how the
// program works inside: they go to its log.
func chosen(ctx context.Context, err error) *Error {
	var known *Error
	if errors.As(err, &known) && !known.isOfEngine {
		return known
	}
	if ctx.Err() == nil {
		log.Printf("aspen: %v", err)
	}
	return &Error{Kind: ErrInternal, Code: "exception", Message: "internal error"}
}

// named has the errors of a handler say whose they are.
func named(name string, answer handler) handler {
	return func(ctx context.Context, arguments []any) (any, error) {
		value, err := answer(ctx, arguments)
		if err != nil {
			err = fmt.Errorf("%s failed: %w", name, err)
		}
		return value, err
	}
}

// requestOf decodes a request.
func requestOf[Request any](value any) (Request, error) {
	var request Request
	if err := dataOf(value).Decode(&request); err != nil {
		return request, &Error{Kind: ErrInvalidArgument, Code: "bad_request", Message: err.Error()}
	}
	return request, nil
}

func responseOf(response any, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return toJSON(response)
}

// Unary answers each request with one response. The context ends when the caller gives up.
func Unary[Request, Response any](function func(context.Context, Request) (Response, error)) Method {
	return Method{"unary", func(ctx context.Context, arguments []any) (any, error) {
		request, err := requestOf[Request](arguments[0])
		if err != nil {
			return nil, err
		}
		return responseOf(function(ctx, request))
	}}
}

// sendTo returns the function by which a handler sends its responses.
func sendTo[Response any](ctx context.Context, sender any) func(Response) error {
	return func(response Response) error { return send(ctx, sender.(*object), response) }
}

// ServerStream answers a request with many responses, by calls of send.
func ServerStream[Request, Response any](
	function func(ctx context.Context, request Request, send func(Response) error) error,
) Method {
	return Method{"server_stream", func(ctx context.Context, arguments []any) (any, error) {
		request, err := requestOf[Request](arguments[0])
		if err != nil {
			return nil, err
		}
		return nil, function(ctx, request, sendTo[Response](ctx, arguments[2]))
	}}
}

// ClientStream answers many requests with one response.
func ClientStream[Request, Response any](
	function func(ctx context.Context, requests *Stream[Request]) (Response, error),
) Method {
	return Method{"client_stream", func(ctx context.Context, arguments []any) (any, error) {
		requests, _ := streamOf(arguments[0], nil, requestOf[Request])
		defer requests.Close()
		return responseOf(function(ctx, requests))
	}}
}

// BidiStream answers many requests with many responses.
func BidiStream[Request, Response any](
	function func(ctx context.Context, requests *Stream[Request], send func(Response) error) error,
) Method {
	return Method{"duplex", func(ctx context.Context, arguments []any) (any, error) {
		requests, _ := streamOf(arguments[0], nil, requestOf[Request])
		defer requests.Close()
		return nil, function(ctx, requests, sendTo[Response](ctx, arguments[2]))
	}}
}

// Serve answers the calls of a service's methods, from all nodes of the mesh, until the service or the node
// is closed. Each call runs in a goroutine of its own.
//
// Callers get an [Error] that a handler returns. Any other error is an internal error for them, and its text goes
// to the log of this program.
func (n *Node) Serve(service string, methods Methods) (*Service, error) {
	served := make([]any, 0, len(methods))
	for name, method := range methods {
		answer := named(service+"."+name, method.answer)
		served = append(served, []any{name, method.shape, theQueue().share(answer)})
	}
	return serviceOf(n.native.now("serve", service, served))
}

func serviceOf(native any, err error) (*Service, error) {
	if err != nil {
		return nil, err
	}
	return &Service{native.(*object)}, nil
}
